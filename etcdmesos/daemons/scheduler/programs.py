"""Finds and tests the programs that agents fetch: the executor, etcd, and etcd's restore tool."""

from __future__ import annotations

import logging
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from attrs import frozen

from etcdmesos.adapters.processes import etcd_trial, programs
from etcdmesos.adapters.stores.kept_programs import keep
from etcdmesos.cluster.state.settings import AUTO_COMPACTION, RunMode
from etcdmesos.config.scheduler import SchedulerConfig, etcd_options, run_mode
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.config.scheduler_warnings import warnings_about_etcd
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.disk_budget import MEBIBYTE

log = logging.getLogger("etcdmesos.scheduler")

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
        """A restore tool with any other file name than etcdctl is taken to be etcdutl."""
        return "etcdctl" if self.restorer and self.restorer.name == "etcdctl" else "etcdutl"


def find_programs(setup: SchedulerSetup) -> ProgramSet:
    """Find the programs, and try etcd with the members' options.  Raises BadUsage, Unavailable."""
    config, own_folder = setup.config, Path(sys.argv[0]).resolve().parent
    etcd = programs.binary("etcd-bin", config.etcd_bin, "etcd", own_folder)
    version = programs.etcd_version(etcd)
    with ThreadPoolExecutor(1, "find-restorer") as pool:
        search = pool.submit(
            programs.restorer,
            etcd,
            version,
            etcdutl_bin=config.etcdutl_bin,
            etcdctl_bin=config.etcdctl_bin,
        )
        _try_etcd(setup, etcd, version)
    if (restorer := search.result()) is None:
        log.warning(
            "no etcdutl (before 3.5: etcdctl) found next to etcd or on PATH: this cluster cannot "
            "be reseeded if it loses its quorum"
        )
    # pip installs the executor beside Python.
    python_folder = Path(sys.executable).parent
    executor = programs.binary(
        "executor-bin", config.executor_bin, EXECUTOR, own_folder, python_folder
    )
    return ProgramSet(executor=executor, etcd=etcd, etcd_version=version, restorer=restorer)


def _try_etcd(setup: SchedulerSetup, etcd: Path, version: tuple[int, ...]) -> None:
    config, options = setup.config, etcd_options(setup.config)
    derived = etcd_trial.Derived(
        memory=int(config.sandbox_mem_limit * MEBIBYTE),
        disk=options.quota.disk.size,
        quota_bytes=options.quota.size,
        auto_compaction=options.auto_compaction or AUTO_COMPACTION,
        plain_metrics=config.plain_metrics,
    )
    etcd_trial.check_options(etcd, version, options.arguments, derived)
    if run_mode(config) is RunMode.RUN:
        etcd_trial.check_member(
            etcd, version, options.arguments, derived, setup.certificates.authority
        )
    for warning in (*etcd_trial.warnings(options.arguments), *warnings_about_etcd(version, config)):
        log.warning(warning)


def keep_programs(config: SchedulerConfig, current: ProgramSet) -> dict[int, ProgramSet]:
    """Save `current` in -artifact-dir, and return the earlier sets, numbered from the newest.

    Programs that cannot be saved or used are missing for `rollout undo`, but the scheduler starts.
    """
    if not config.artifact_dir:
        return {}
    files = {EXECUTOR: current.executor, "etcd": current.etcd}
    if current.restorer is not None:
        files[current.restorer_name] = current.restorer
    try:
        folders = keep(Path(config.artifact_dir) / config.framework, files)
    except EtcdMesosError as error:
        log.warning("-artifact-dir: cannot save the programs: %s", error)
        return {}
    earlier = {}
    for number, folder in enumerate(folders, 1):
        try:
            earlier[number] = ProgramSet(
                executor=folder / EXECUTOR,
                etcd=folder / "etcd",
                etcd_version=programs.etcd_version(folder / "etcd"),
                restorer=next(filter(Path.exists, (folder / "etcdutl", folder / "etcdctl")), None),
            )
        except EtcdMesosError as error:
            log.warning("-artifact-dir: ignoring %s: %s", folder, error)
    return earlier
