"""Finds and tests the programs that agents fetch: the executor, etcd, and etcd's restore tool."""

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from attrs import frozen

from etcdmesos.adapters.processes import etcd_trial, programs
from etcdmesos.cluster.state.cluster_config import etcd_options
from etcdmesos.cluster.state.settings import AUTO_COMPACTION
from etcdmesos.config.certificates import Certificates
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.scheduler_warnings import warnings_about_etcd
from etcdmesos.etcd.disk_budget import MEBIBYTE
from etcdmesos.loggers import get_logger

log = get_logger("etcdmesos.scheduler")

EXECUTOR = "etcd-mesos-executor"


@frozen(kw_only=True)
class ProgramSet:
    """The programs of one start of the scheduler."""

    executor: Path
    etcd: Path
    etcd_version: tuple[int, ...]
    restorer: Path | None

    @property
    def restorer_name(self) -> str:
        """Return the restore tool's name.  Any file not named etcdctl is taken to be etcdutl."""
        return "etcdctl" if self.restorer and self.restorer.name == "etcdctl" else "etcdutl"


def find_programs(config: SchedulerConfig, certificates: Certificates) -> ProgramSet:
    """Find the programs, and try etcd with the members' options.  Raises BadUsage, Unavailable."""
    etcd = find_etcd(config.etcd_bin)
    version = programs.etcd_version(etcd)
    with ThreadPoolExecutor(1, "find-restorer") as pool:
        search = pool.submit(
            programs.find_restore_tool,
            etcd,
            version,
            etcdutl_bin=config.etcdutl_bin,
            etcdctl_bin=config.etcdctl_bin,
        )
        try_etcd(config, certificates, etcd, version)
    if (restorer := search.result()) is None:
        log.warning(
            "no etcdutl (before 3.5: etcdctl) found next to etcd or on PATH: this cluster cannot "
            "be reseeded if it loses its quorum"
        )
    # pip installs the executor beside Python.
    python_folder = Path(sys.executable).parent
    executor = programs.find_binary(
        "executor-bin", config.executor_bin, EXECUTOR, program_folder(), python_folder
    )
    return ProgramSet(executor=executor, etcd=etcd, etcd_version=version, restorer=restorer)


def find_etcd(path: str) -> Path:
    """Return the etcd at `path`, or else the default one.  Raises BadUsage."""
    return programs.find_binary("etcd-bin", path, "etcd", program_folder())


def program_folder() -> Path:
    """Return the folder of the running program."""
    return Path(sys.argv[0]).resolve().parent


def try_etcd(
    config: SchedulerConfig, certificates: Certificates, etcd: Path, version: tuple[int, ...]
) -> None:
    """Test on this machine that etcd accepts the members' options, and log any warnings."""
    options = etcd_options(config)
    member = etcd_trial.MemberSettings(
        memory=int(config.sandbox_mem_limit * MEBIBYTE),
        disk=options.quota.disk.size,
        quota_bytes=options.quota.size,
        auto_compaction=options.auto_compaction or AUTO_COMPACTION,
        plain_metrics=config.plain_metrics,
    )
    etcd_trial.check_options(etcd, version, options.arguments, member)
    etcd_trial.check_member(etcd, version, options.arguments, member, certificates.authority)
    for warning in (*etcd_trial.warnings(options.arguments), *warnings_about_etcd(version, config)):
        log.warning(warning)
