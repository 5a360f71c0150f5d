"""Reads the settings of etcd-mesos-ctl from -config, which may be the scheduler's own file.

A file says where a cluster is, and how to get access to it.  It never says what a command does:
-yes, -force, -prefix and similar flags are not keys.
"""

from collections.abc import Iterator, Mapping

from attrs import evolve

from etcdmesos.adapters.http.own_address import address_towards_any
from etcdmesos.cli import config_file, scheduler_flags
from etcdmesos.cli.flags import cleaned_variables, from_environment, parse_settings
from etcdmesos.cli.settings import FlagValues, Setting
from etcdmesos.config.default_places import default_record_url
from etcdmesos.config.master import MasterConfig, framework_name, master_hosts, zookeeper_url
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import bracket_ipv6
from etcdmesos.flags import to_config

from . import FLAGS, TOKEN_VARIABLE
from .definition import GUARDS, Command
from .keys import ACCESS_FLAGS
from .named_cluster import require_names_in_file

KEYS = (*FLAGS, *ACCESS_FLAGS, *scheduler_flags.FLAGS)
_CONNECTION_FLAGS = frozenset(flag.name for flag in FLAGS) - {"output"}
_ADMIN_INTERFACE_FLAGS = (
    *("zk-framework-persist", "cluster-name", "framework-name", "master"),
    *("address", "advertise-address", "admin-port", "advertise-admin-port"),
    *("admin-tls", "ca-cert-file", "admin-token-file"),
)
"""The scheduler's other values are not parsed, so a mistake in them does not stop a command."""


def read(
    command: Command, environment: Mapping[str, str], path: str, overrides: Mapping[str, Setting]
) -> dict[str, Setting]:
    """Return the settings for `command` in the -config file.  Raises BadUsage and Unavailable.

    If it is a scheduler's file, the address and credentials for reaching that scheduler are derived
    from it.  `overrides` has the settings from the command line and the environment.
    """
    if command.skips_file_mistakes:
        settings = config_file.read_valid_entries(KEYS, path)
    else:
        settings = config_file.read(KEYS, path)
    if command.offline:
        names = {flag.key: settings[flag.name].text for flag in GUARDS if flag.name in settings}
        require_names_in_file(overrides, path, **names)
        return {name: settings[name] for name in settings if name not in _CONNECTION_FLAGS}
    scheduler = _scheduler_values(settings, environment)
    settings = dict(_credentials(scheduler)) | settings
    if "admin" not in {*settings, *overrides}:
        with scheduler.errors_with_location():
            settings |= _admin_setting(scheduler)
    if cleaned_variables(environment).get(TOKEN_VARIABLE):
        settings.pop("token-file", None)
    return settings


def read_cluster(path: str) -> tuple[str, str, dict[str, Setting]]:
    """Return the cluster's name, its framework's name and the settings in a scheduler's file.

    Variables are ignored, because they cannot apply to several clusters.  Raises EtcdMesosError.
    """
    settings = config_file.read(KEYS, path)
    scheduler = _scheduler_values(settings, {})
    name = scheduler["cluster_name"]
    with scheduler.errors_with_location():
        derived = dict(_credentials(scheduler)) | _admin_setting(scheduler)
        return name, framework_name(name, scheduler["framework_name"]), derived | settings


def local_connection(path: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Return -admin and -admin-ca-file for a scheduler on this machine.

    `path` is its -config, or "", and `environment` has its variables.  Raises EtcdMesosError.
    """
    scheduler = _scheduler_values(config_file.read(KEYS, path) if path else {}, environment)
    ca_file = scheduler["ca_cert_file"] if scheduler["admin_tls"] else ""
    return {"admin": _advertised_address(scheduler), "admin_ca_file": ca_file}


def _scheduler_values(settings: dict[str, Setting], environment: Mapping[str, str]) -> FlagValues:
    """Parse the scheduler's settings that locate and secure its admin interface."""
    flags = [flag for flag in scheduler_flags.FLAGS if flag.name in _ADMIN_INTERFACE_FLAGS]
    return parse_settings(flags, settings | from_environment(flags, environment))


def _credentials(scheduler: FlagValues) -> Iterator[tuple[str, Setting]]:
    """Yield the settings -token-file and -admin-ca-file that follow from the scheduler's."""
    if scheduler["admin_token_file"]:
        yield "token-file", scheduler.settings["admin-token-file"]
    if scheduler["admin_tls"] and scheduler["ca_cert_file"]:
        yield "admin-ca-file", scheduler.settings["ca-cert-file"]


def _admin_setting(scheduler: FlagValues) -> dict[str, Setting]:
    """Return the setting -admin: the cluster's path in ZooKeeper, or its scheduler's address."""
    url, source = scheduler["zk_framework_persist"], "zk-framework-persist"
    settings = scheduler.settings
    if not url and scheduler["master"].startswith("zk://"):
        url, source = default_record_url(to_config(MasterConfig, scheduler)), "master"
    if zookeeper_url("zk-framework-persist", url):
        framework = framework_name(scheduler["cluster_name"], scheduler["framework_name"])
        admin = f"{url.rstrip('/')}/{framework}"
    else:
        sources = ("advertise-address", "address", "admin-port", "master")
        source = next((name for name in sources if name in settings), "")
        admin = _advertised_address(scheduler)
    # Copy the source setting, so that an error names the place where the address was set.
    return {"admin": evolve(settings[source], texts=(admin,))} if source else {}


def _advertised_address(scheduler: FlagValues) -> str:
    """Return the host:port that a scheduler with these settings advertises on this machine."""
    port = scheduler["advertise_admin_port"] or scheduler["admin_port"]
    if not port:
        raise BadUsage("-admin-port=0 picks a free port: set -admin to the scheduler's host:port")
    host = (scheduler["advertise_address"] or scheduler["address"]).strip("[]")
    if host in ("", "0.0.0.0", "::"):  # noqa: S104 - nothing listens here
        master = scheduler["master"]
        host = address_towards_any(master_hosts(master)) if master else "127.0.0.1"
    return f"{bracket_ipv6(host)}:{port}"
