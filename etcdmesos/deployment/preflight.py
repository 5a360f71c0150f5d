"""Tests everything that a scheduler needs, with the scheduler's own code.

No check subscribes to Mesos, joins the election or saves the record, so a cluster may be running.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from attrs import evolve, fields_dict

from etcdmesos.adapters.backups.catalogue import CatalogueCache, CatalogueReader
from etcdmesos.adapters.backups.checking import try_reading
from etcdmesos.adapters.backups.targets.trial_write import try_writing
from etcdmesos.adapters.etcd.grpc_tls import IP_CONSTRAINTS
from etcdmesos.adapters.mesos import room
from etcdmesos.adapters.mesos.http import MasterAddress, try_credentials
from etcdmesos.adapters.mesos.master_detection import ZooKeeperMaster
from etcdmesos.adapters.mesos.master_reading import MasterReader, Unreadable
from etcdmesos.adapters.processes.programs import etcd_version
from etcdmesos.adapters.stores import endings
from etcdmesos.adapters.stores.file import FileStore, directory_of
from etcdmesos.adapters.stores.history import FileHistory, HistoryStore, ZooKeeperHistory
from etcdmesos.adapters.stores.traces import ClusterTraces, notes_in_state_folder
from etcdmesos.adapters.stores.zookeeper import ZooKeeperStore
from etcdmesos.backups.manifest import Catalogue
from etcdmesos.backups.timelines import open_timelines
from etcdmesos.cluster.configuration import after_takeover
from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.observe.store import record_to_use, settings_error
from etcdmesos.cluster.queries.known_backups import other_target_warning
from etcdmesos.cluster.queries.new_cluster import (
    awaits_origin,
    earlier_cluster_blocker,
    empty_bootstrap_blocker,
    is_new,
    name_conflict_blocker,
    unknown_owner_blocker,
)
from etcdmesos.cluster.queries.versions import unsafe_etcd_blocker
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.cluster_config import etcd_options
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Origin, Record
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.status.certificates import CA_WARNING_LIFETIMES
from etcdmesos.cluster.status.configuration import (
    ignored_settings_warning,
)
from etcdmesos.config.addresses import choose_addresses
from etcdmesos.config.applied_settings import in_effect
from etcdmesos.config.backups import BackupSetup
from etcdmesos.config.certificates import Certificates
from etcdmesos.config.default_places import with_default_places
from etcdmesos.config.master import MasterAccess, zookeeper_url
from etcdmesos.config.programs import find_etcd
from etcdmesos.config.scheduler import SchedulerConfig, certificate_lifetime
from etcdmesos.config.scheduler_setup import SchedulerSetup, read_etcd_user, settings_without_files
from etcdmesos.config.scheduler_warnings import ignored_setting_warnings, warnings
from etcdmesos.config.target import target_access
from etcdmesos.deployment import cluster_checks, machine_checks, systemd
from etcdmesos.deployment.results import Check, Outcome, Problem, Result, run_checks
from etcdmesos.errors import BadUsage, EtcdMesosError, RecordUnreadable, StoreForbidden
from etcdmesos.etcd.versions import format_version
from etcdmesos.loggers import collect_warnings, get_logger
from etcdmesos.mesos.master_state import MasterState
from etcdmesos.mesos.possible_offers import MasterPolicy
from etcdmesos.mesos.roles import NO_ROLE
from etcdmesos.units import iso

log = get_logger(__name__)

_REMOTE_CHECKS = ("master", "record", "agents", "backups", "cluster", "members")
_CHECKS_OF_APPLIED_SETTINGS = ("settings", "etcd", "disks")
_FIX_SETTING = "correct the setting"
_FIX_FILE = "correct the file, and make it readable for the scheduler's user"
_REMEDIES = {
    "settings": _FIX_SETTING,
    "secrets": _FIX_FILE,
    "certificates": "use the CA files of the other schedulers; etcd-mesos-ctl ca init creates a CA",
    "clients": _FIX_FILE,
    "etcd": "check -etcd-bin (3.4 or newer), -etcd-option and -executor-bin",
    "disks": "set -scratch-dir to a folder in which the scheduler's user can write",
    "credentials": _FIX_FILE,
    "master": "check -master and its credentials, and that this machine can reach it",
    "record": "check -zk-framework-persist, and that this machine can reach it",
    "agents": "check that the master is running, and that its ACLs allow this request",
    "ports": "check -address, -admin-port and -artifact-port",
    "backups": "check -backup-url, its credentials and keys, and that this user can write there",
    "cluster": _FIX_SETTING,
    "members": "check that this machine can reach the members",
}


def preflight(
    values: Mapping[str, Any],
    *,
    seconds: float,
    flag_warnings: Callable[[SchedulerConfig], Sequence[str]],
) -> Iterator[Result]:
    """Test all that a scheduler needs, without starting it, and yield a result for each check.

    `values` has the scheduler's parsed flags, which may be invalid.  Servers have `seconds` to
    answer.  `flag_warnings` returns warnings about likely mistakes in the flags.
    """
    try:
        config, size_error = _config(values)
    except BadUsage as error:
        yield Result("settings", Outcome.FAILED, str(error), f"{_FIX_SETTING}; all checks need it")
        return
    with ExitStack() as resources:
        warnings, config = flag_warnings(config), with_default_places(config)
        run = _Preflight(config, resources, size_error, values["log_dir"], warnings)
        folder = Path(values["config"] or config.ca_cert_file).absolute().parent
        yield from run_checks(run.checks(folder), seconds)


def _config(values: Mapping[str, Any]) -> tuple[SchedulerConfig, str]:
    """Return the config, and what is wrong with its disk sizes.  Raises BadUsage for other errors.

    Invalid sizes are replaced by the defaults, so that the other checks can run.
    """
    fields = {key: values[key] for key in fields_dict(SchedulerConfig) if key in values}
    try:
        return SchedulerConfig(**fields), ""
    except BadUsage as error:
        sizes = ("sandbox_disk_limit", "volume_size")
        return SchedulerConfig(**{k: v for k, v in fields.items() if k not in sizes}), str(error)


class _Preflight:
    """The checks of one config.  Each keeps what it has read for the checks that follow it."""

    def __init__(
        self,
        config: SchedulerConfig,
        resources: ExitStack,
        size_error: str,
        log_dir: str,
        flag_warnings: Sequence[str],
    ) -> None:
        """Prepare the checks, which also report the caller's `size_error` and `flag_warnings`.

        Whatever they open is closed with `resources`.
        """
        self._config, self._resources, self._size_error = config, resources, size_error
        self._log_dir, self._flag_warnings = log_dir, flag_warnings
        self._now = datetime.now(UTC).timestamp()
        self._certificates = Certificates()
        self._policy = MasterPolicy()
        self._record: Record | None = None
        self._notes: HistoryStore | None = None
        """The notes about earlier clusters that are stored beside the record."""
        self._catalogue_reader: CatalogueReader | None = None

    def checks(self, folder: Path) -> list[Check]:
        """Return all checks with their dependencies.  `folder` has the cluster's config files."""

        def check(name: str, run: Callable[[], str], *needs: str, after: str = "") -> Check:
            """Define a check that waits for `after`, and is skipped if any of `needs` fails."""
            waits_for = (after,) if after else ()
            local = name not in _REMOTE_CHECKS
            uses = ("record",) if name in _CHECKS_OF_APPLIED_SETTINGS else ()
            return Check(name, run, _REMEDIES[name], needs, waits_for, local, uses)

        # With invalid disk sizes, the agents' capacity cannot be judged.
        sizes = ("disks",) if self._size_error else ()
        member_needs = ("secrets", "certificates", "etcd", "master", "record")
        return [
            check("settings", self._check_settings),
            check("secrets", lambda: machine_checks.check_secrets(self._config)),
            check("certificates", self._check_certificates),
            check("clients", lambda: self._check_clients(folder), "certificates"),
            check("etcd", self._check_programs, after="certificates"),
            check("disks", self._check_disks),
            check("credentials", self._check_credentials),
            check("master", self._check_master, "credentials"),
            check("record", self._check_record, "credentials"),
            check("agents", self._check_agents, "master", *sizes, after="record"),
            check("ports", self._check_ports, "credentials", after="certificates"),
            check("backups", self._check_backups),
            check("cluster", lambda: self._check_cluster(folder), "master", "record", "backups"),
            check("members", self._check_members, *member_needs),
        ]

    def _config_in_effect(self) -> SchedulerConfig:
        """Return the config with what the record overrides, if the record could be read."""
        if self._record is None:
            return self._config
        model = Controller().start(settings_without_files(self._config))
        try:
            return in_effect(self._config, after_takeover(model, self._record))
        except BadUsage as error:  # a scheduler starts nevertheless, and ignores that setting
            log.warning("the applied settings do not fit this file: %s", error)
            return self._config

    def _check_settings(self) -> str:
        """Log the warnings about the flags, except those that the check of the disks reports."""
        config = self._config_in_effect()
        about_disks = etcd_options(config).quota.warnings()
        for warning in (*self._flag_warnings, *ignored_setting_warnings(config), *warnings(config)):
            if warning not in about_disks:
                log.warning(warning)
        # If a warning was logged, the report shows it instead of this message.
        return f"no warnings for cluster {self._config.cluster_name}"

    def _check_certificates(self) -> str:
        """Read the CA, and warn if there is none or if it expires soon."""
        self._certificates = Certificates.read(self._config)
        if (authority := self._certificates.authority) is None:
            log.warning("members will accept any client without TLS: set -ca-cert-file")
            return ""
        if authority.has_ip_constraints:
            # A scheduler still starts, because running members need their certificates renewed.
            raise Problem(f"-ca-cert-file={self._config.ca_cert_file}: {IP_CONSTRAINTS}")
        until = authority.chain_until
        if until < self._now + CA_WARNING_LIFETIMES * certificate_lifetime(self._config):
            log.warning(Reason(Code.AUTHORITY_EXPIRES, until=iso(until)))
        return f"the CA can sign for members, and is valid until {iso(until)}"

    def _check_clients(self, folder: Path) -> str:
        return machine_checks.check_client_certificates(folder, self._certificates, self._now)

    def _check_programs(self) -> str:
        """Try etcd with the file's options, as a start does, and with the applied ones."""
        if self._record is None or self._record.config is None:
            return machine_checks.check_programs(self._config, self._certificates)
        with collect_warnings():  # they are about options that are not in effect
            machine_checks.check_programs(self._config, self._certificates)
        try:
            return machine_checks.check_programs(self._config_in_effect(), self._certificates)
        except (BadUsage, Problem) as error:
            remedy = "use another -etcd-bin, or change the setting with etcd-mesos-ctl config set"
            raise Problem(f"with the applied settings, {error}", remedy) from None

    def _check_disks(self) -> str:
        if self._size_error:
            raise Problem(self._size_error)
        return machine_checks.check_disks(self._config_in_effect(), self._log_dir)

    def _check_credentials(self) -> str:
        """Read the logins for Mesos and ZooKeeper, and create the clients that later checks use."""
        self._master = master = MasterAccess.read(self._config)
        close_later = self._resources.enter_context
        self._sessions = close_later(closing(master.new_sessions()))
        self._detector = close_later(closing(master.start_detector(self._sessions)))
        reader = MasterReader(
            self._detector, credentials=master.credentials, tls_identity=master.tls_identity
        )
        self._reader = close_later(closing(reader))
        principal = master.credentials.principal if master.credentials else "none"
        url = zookeeper_url(
            "zk-framework-persist", self._config.zk_framework_persist, master.zookeeper_login
        )
        self._record_zookeeper = url
        user = url.user if url and url.user else "none"
        return f"login for Mesos: {principal}; login for the record: {user}"

    def _check_master(self) -> str:
        """Check that the leading Mesos master responds, and accepts our credentials and role."""
        config, master, detector = self._config, self._master, self._detector
        if isinstance(detector, ZooKeeperMaster):
            detector.wait(master.session_timeout)
        if (leader := detector.leader_address()) is None:
            raise Unreadable(detector.no_leader_reason())
        self._state: MasterState = self._reader.state(config.framework, config.mesos_role)
        try_credentials(MasterAddress.parse(leader), master.credentials, master.tls_identity)
        self._policy = room.read_policy(self._reader)
        if not self._policy.allows(config.mesos_role):
            message = f"-mesos-role={config.mesos_role} is not among the master's --roles"
            instead = f", or for a new cluster {NO_ROLE}" if config.volume_size else ""
            raise Problem(message, f"add it there, or choose another role{instead}")
        return f"{leader} accepts requests from this scheduler"

    def _check_record(self) -> str:
        """Check that the scheduler's record can be read and written, in ZooKeeper or a folder."""
        name, store_url = self._config.framework, self._config.zk_framework_persist
        try:
            if url := self._record_zookeeper:
                session = self._sessions.session_for(url)
                self._notes = ZooKeeperHistory(session, url.path, name, endings.FOLDER)
                store = ZooKeeperStore(session, url.path, name)
                self._record = store.load()
                store.try_writing()
                return f"ZooKeeper lets this scheduler read and write {url.path}/{name}"
            folder = directory_of(store_url) / name
            machine_checks.require_writable("zk-framework-persist", folder)
            self._notes = FileHistory(folder.parent, name, endings.FOLDER)
            if folder.exists():
                self._record = FileStore(folder.parent, name).load()
            return f"{folder} is writable; standby schedulers would need ZooKeeper"
        except StoreForbidden as error:
            raise Problem(str(error), "use the same ZooKeeper user as the path's owner") from None
        except RecordUnreadable as error:
            remedy = (
                "install the version that wrote it, or run etcd-mesos-ctl rebuild if it is damaged"
            )
            raise Problem(str(error), remedy) from None

    def _model(self, settings: Settings) -> Model:
        """Return what a scheduler knows after it has read the record and the master's state."""
        model = Controller().start(settings)
        model = after_takeover(model, record_to_use(self._record, settings))
        return evolve(model, mesos=evolve(model.mesos, master_state=self._state))

    def _check_agents(self) -> str:
        """Check that the Mesos agents have enough free resources for all members."""
        model = self._model(settings_without_files(self._config))
        try:
            return room.check_agents(model, self._reader, self._policy, self._now)
        except room.NoRoom as error:
            raise Problem(str(error), error.remedy) from None

    def _check_ports(self) -> str:
        addresses = choose_addresses(self._config, self._detector)
        return machine_checks.check_ports(self._config, addresses, self._certificates)

    def _check_backups(self) -> str:
        """Check that the backup target is writable, and read its list of backups."""
        config, name = self._config, self._config.cluster_name
        self._backups = backups = BackupSetup.read(config, config.mesos_user, None)
        access = target_access(config)
        if access is None or backups.open_target is None:
            log.warning("the cluster will have no backups: set -backup-url")
            return ""
        for warning in backups.warnings():
            log.warning(warning)
        if backups.public_keys and not config.backup_private_key_file:
            log.warning("drills and restores cannot decrypt backups: set -backup-private-key-file")
        try_writing(access, name)
        target = backups.open_target()
        self._catalogue_reader = CatalogueReader(target, name, CatalogueCache())
        try_reading(target, self._catalogue_reader.read(self._now), self._config.framework)
        encrypted = "encrypted" if backups.public_keys else "not encrypted"
        return f"wrote, read and deleted a test file for {access.url}; backups are {encrypted}"

    def _check_cluster(self, folder: Path) -> str:
        """Describe how the scheduler would start: with an existing cluster, or with a new one.

        Raises Problem if the config does not fit the existing cluster, if another framework of this
        name has tasks, or if the record or an earlier cluster's traces forbid an empty cluster.
        """
        config = self._config
        setup = SchedulerSetup(
            config=config,
            master=self._master,
            record_zookeeper=self._record_zookeeper,
            task_user=config.mesos_user,
            certificates=self._certificates,
            etcd_user=None,
            admin_tokens={},
            backups=self._backups,
        )
        model = self._model(setup.settings(settings_without_files(config).artifacts))
        if error := settings_error(model.record, model.settings):
            raise Problem(error)
        # List the backups after the record was read, which may name one that was just taken.
        catalogue = self._catalogue_reader.read(self._now) if self._catalogue_reader else None
        model = evolve(model, backups=evolve(model.backups, catalogue=catalogue))
        for rule in other_target_warning, ignored_settings_warning:
            if warning := rule(model):
                log.warning(warning)
        if self._state.may_hide_volumes:
            hidden = "cannot tell which volumes and room agents have, as Mesos hides reservations"
            log.warning("%s: the principal needs the ACL view_roles for -mesos-role", hidden)
        if not is_new(model.record):
            self._warn_about_resize(model.record.target_size)
            cluster_checks.compare_with_mesos(model, self._state)
            cluster_checks.compare_with_backups(model, self._backups)
            return f"{config.cluster_name} exists, and this scheduler would use its record"
        if model.record.awaits_rebuild:
            return "this scheduler would rebuild the record"
        if blocker := name_conflict_blocker(model):
            raise Problem(str(blocker))
        with suppress(EtcdMesosError):  # the check of the programs reports that
            model = self._with_etcd_version(model)
        if blocker := unsafe_etcd_blocker(model):
            raise Problem(str(blocker), "install a newer etcd")
        if config.adopt or config.restore_from:
            flag = "-adopt" if config.adopt else "-restore-from"
            return f"{config.cluster_name} would start from {flag}, which was not tested"
        if not awaits_origin(model.record, Origin.EMPTY):
            raise Problem(str(empty_bootstrap_blocker(model.record)))
        model = self._with_notes(model, folder)
        if blocker := earlier_cluster_blocker(model) or unknown_owner_blocker(model):
            raise Problem(str(blocker))
        if catalogue is not None:
            self._warn_about_earlier_backups(catalogue)
        return f"{config.cluster_name} is new, and would start empty"

    def _check_members(self) -> str:
        model = self._with_etcd_version(self._model(settings_without_files(self._config)))
        user, identity = read_etcd_user(self._config), self._certificates.tls_identity
        return cluster_checks.check_members(model, user, identity)

    def _with_etcd_version(self, model: Model) -> Model:
        version = format_version(etcd_version(find_etcd(self._config.etcd_bin)))
        artifacts = evolve(model.settings.artifacts, etcd_version=version)
        return evolve(model, settings=evolve(model.settings, artifacts=artifacts))

    def _with_notes(self, model: Model, folder: Path) -> Model:
        """Add the notes on which earlier clusters have served or ended, without changing them."""
        config = self._config
        state_folder = config.artifact_dir
        if not state_folder and any(folder.glob("etcd-mesos-scheduler-*.service")):
            state_folder = systemd.default_artifact_dir(config.cluster_name)
        local_notes = notes_in_state_folder(state_folder or config.state_dir, config.framework)
        assert self._notes is not None  # from the check of the record
        served = ClusterTraces(self._notes, local_notes).peek()
        ended = endings.ended_origins(self._notes)
        view = evolve(model.endings, served_origins=served, ended_origins=ended)
        return evolve(model, endings=view)

    def _warn_about_resize(self, new_size: int) -> None:
        """Warn if this scheduler's -cluster-size, which may be outdated, would take effect."""
        if self._record is not None and (size := self._record.target_size) != new_size:
            log.warning("-cluster-size would grow the cluster from %d to %d", size, new_size)

    def _warn_about_earlier_backups(self, catalogue: Catalogue) -> None:
        """Warn about backups of an earlier cluster, unless -start-empty names them.

        They are not an error: the scheduler may know that the cluster was uninstalled, even if the
        backup target does not show that.
        """
        config = self._config
        newest = (line.backups[0].name for line in open_timelines(catalogue, config.framework))
        if backups := ",".join(name for name in newest if name not in config.start_empty):
            log.warning(Reason(Code.EARLIER_CLUSTER_HAS_BACKUPS, backups=backups, flag=""))
        for timeline in open_timelines(catalogue, owner=""):
            if not timeline.may_belong_to(config.framework):
                log.warning("the backups are of %s: check -framework-name", timeline.summary())
