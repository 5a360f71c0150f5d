"""Tests the whole path from a proxy's machine to a member, with the proxy's own code.

The checks only read, and need no files but the proxy's.  The proxy may be running.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime

from etcdmesos.adapters.certificates.chain import client_expiry
from etcdmesos.adapters.certificates.client_files import RENEW_ADVICE
from etcdmesos.adapters.http.client import Limits, request
from etcdmesos.adapters.http.listen_socket import listen
from etcdmesos.adapters.mesos.master_detection import ZooKeeperMaster
from etcdmesos.adapters.mesos.master_reading import STATE_PATHS, SUMMARY_PATHS, MasterReader
from etcdmesos.adapters.proxy.member_checks import Probe
from etcdmesos.certificates.contents import CLIENT_WARNING_SECONDS
from etcdmesos.config.master import MasterAccess
from etcdmesos.config.proxy import ProxyConfig, cluster_finder, find_etcd, read_tls_files, warnings
from etcdmesos.deployment.results import Check, Problem, Result, run_checks
from etcdmesos.errors import BadUsage, EtcdMesosError, Unavailable
from etcdmesos.etcd.disk_budget import MEBIBYTE
from etcdmesos.etcd.members import bracket_ipv6
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.master_state import StateParser
from etcdmesos.proxy.lookup import look_up
from etcdmesos.proxy.model import ClusterNotFound
from etcdmesos.proxy.routing import Condition, endpoints_of
from etcdmesos.units import iso

log = get_logger(__name__)

_FIX_FILE = "correct the file, and make it readable for the proxy's user"
_REACH_MASTER = "check -master and its credentials, and that this machine can reach it"
_REACH_SCHEDULER = "start a scheduler, let this machine reach its admin port, or set -admin-urls"
_REACH_MEMBERS = "check etcd-mesos-ctl status, and that this machine can reach the agents' ports"


def check_proxy(
    config: ProxyConfig, *, seconds: float, flag_warnings: Sequence[str]
) -> Iterator[Result]:
    """Test all that a proxy needs, and yield each result.  Servers have `seconds` to answer."""
    with ExitStack() as resources:
        yield from run_checks(_ProxyChecks(config, resources, flag_warnings).checks(), seconds)


class _ProxyChecks:
    """The checks of one config.  Each keeps what it has read for the checks that follow it."""

    def __init__(
        self, config: ProxyConfig, resources: ExitStack, flag_warnings: Sequence[str]
    ) -> None:
        self._config = config
        self._resources = resources
        self._flag_warnings = flag_warnings

    def checks(self) -> list[Check]:
        """Return the checks, each with its remedy and the earlier checks that it depends on."""
        # With -admin-urls, the proxy can find the scheduler without the Mesos master.
        needs = ("settings", "certificates", "credentials" if self._config.admin_urls else "master")
        # A check's first tuple names the checks that must not fail.  It only waits for the second.
        return [
            Check("settings", self._check_settings, "correct the setting", local=True),
            Check("certificates", self._check_certificates, "", local=True),
            Check("credentials", self._check_credentials, _FIX_FILE, local=True),
            Check("master", self._check_master, _REACH_MASTER, ("credentials",)),
            Check("scheduler", self._check_scheduler, _REACH_SCHEDULER, needs, ("master",)),
            Check("members", self._check_members, _REACH_MEMBERS, needs, ("scheduler",)),
            Check("ports", self._check_ports, "check -listen-client-urls", local=True),
        ]

    def _check_settings(self) -> str:
        """Locate the etcd program for later checks, and log the warnings about the flags."""
        self._etcd = find_etcd(self._config)
        for warning in (*self._flag_warnings, *warnings(self._config)):
            log.warning(warning)
        # If a warning was logged, the report shows it instead of this message.
        return f"no warnings for the proxy of cluster {self._config.cluster_name}"

    def _check_certificates(self) -> str:
        """Check the proxy's TLS files, and return a summary.  Warn if they expire soon."""
        self._files = files = read_tls_files(self._config)
        if files is None:
            return "the proxy does not use TLS"
        now = datetime.now(UTC).timestamp()
        if problem := files.problem(now):
            raise Problem(problem)
        path = self._config.cert_file or self._config.ca_cert_file
        until = client_expiry(files.identity())
        if until < now + CLIENT_WARNING_SECONDS:
            log.warning("%s or its CA expires at %s: %s", path, iso(until), RENEW_ADVICE)
        return f"{path} is valid until {iso(until)}"

    def _check_credentials(self) -> str:
        """Read the login for Mesos, and create the master detector that later checks use."""
        self._access = access = MasterAccess.read(self._config)
        sessions = self._resources.enter_context(closing(access.new_sessions()))
        self._detector = self._resources.enter_context(closing(access.start_detector(sessions)))
        return f"login for Mesos: {access.credentials.principal if access.credentials else 'none'}"

    def _check_master(self) -> str:
        """Check that the leading Mesos master lists the cluster's framework."""
        access = self._access
        detector = self._detector
        name = self._config.framework
        if isinstance(detector, ZooKeeperMaster):
            detector.wait(access.session_timeout)
        reader = MasterReader(
            detector, credentials=access.credentials, tls_identity=access.tls_identity
        )
        self._resources.callback(reader.close)
        if not reader.read((*SUMMARY_PATHS, *STATE_PATHS), StateParser(name)).frameworks:
            remedy = "start the scheduler, or check -cluster-name and -framework-name"
            message = f"{detector.leader_address()} has no framework {name}"
            # With -admin-urls, the proxy can find the scheduler without the master, so only warn.
            if not self._config.admin_urls:
                raise Problem(message, remedy)
            log.warning("%s: %s", message, remedy)
        return f"{detector.leader_address()} has the framework {name}"

    def _check_scheduler(self) -> str:
        """Check that the active scheduler responds, and keep the result for `_check_members`."""
        finder = cluster_finder(self._config, self._access, self._detector, self._files, self._etcd)
        self._resources.callback(finder.close)
        self._lookup = look_up(finder)
        if failure := self._lookup.scheduler_failure:
            raise self._error(failure, connection_errors=failure)
        return f"the active scheduler of {self._config.framework} responds"

    def _check_members(self) -> str:
        """Probe each member.  Raises if none is usable, and warns if only some are."""
        lookup = self._lookup  # set by `_check_scheduler`
        if isinstance(lookup, ClusterNotFound):
            raise self._error(lookup.why, connection_errors=lookup.connection_errors)
        identity = self._files.identity if self._files and self._config.cert_file else None
        passed = []
        failed = []
        for endpoint in endpoints_of(lookup.cluster):
            with closing(Probe(endpoint, identity)) as probe:
                condition, reason = probe.check()
            if condition is Condition.SERVING:
                passed.append(f"read from {endpoint.url}")
            elif condition is Condition.REACHABLE:
                passed.append(f"connected to {endpoint.url}, where clients need a certificate")
            else:
                failed.append(f"{endpoint.url} is not serving: {reason}")
        if not passed:
            raise Unavailable("; ".join(failed))
        for failure in failed:
            log.warning(failure)
        return "; ".join(passed)

    def _error(self, message: str, connection_errors: str) -> EtcdMesosError:
        """Return an error with `message`, unless one of our TLS files explains the failure.

        The error then describes the problem with that file instead.
        """
        cause = self._files.cause_of(connection_errors) if self._files else ""
        return Problem(cause) if cause else Unavailable(message)

    def _check_ports(self) -> str:
        """Warn if the client or metrics port is taken, unless this cluster's proxy has them.

        Return the text for a passed check.  If a warning was logged, the report shows that instead.
        """
        config = self._config
        metrics = config.metrics_address
        metrics_error = _listen_error(metrics) if metrics else ""
        if error := _listen_error(config.listen):
            if metrics and metrics_error and _proxy_runs(metrics, config.framework):
                return "a proxy of this cluster is running"
            # systemd, or a proxy without a metrics port, cannot be told from another program.
            log.warning("unless this proxy is running or restarting, it cannot start: %s", error)
        if metrics_error:
            log.warning("the proxy would run without metrics: %s", metrics_error)
        return "the proxy's ports are free"


def _listen_error(address: tuple[str, int]) -> str:
    try:
        listen(*address).close()
    except (BadUsage, Unavailable) as error:
        return str(error)
    return ""


def _proxy_runs(metrics_address: tuple[str, int], framework: str) -> bool:
    host, port = metrics_address
    url = f"http://{bracket_ipv6(host)}:{port}/metrics"
    with suppress(EtcdMesosError), request("GET", url, limits=Limits(total=10.0)) as response:
        return f'framework="{framework}"'.encode() in response.body(MEBIBYTE)
    return False
