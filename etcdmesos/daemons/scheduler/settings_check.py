"""Completes and tests the settings of a `config` command, before the controller stores them."""

import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from typing import Any

from attrs import evolve, frozen

from etcdmesos.adapters.admin.operations import CheckedSettings
from etcdmesos.adapters.mesos import room
from etcdmesos.adapters.mesos.master_detection import MasterDetector
from etcdmesos.adapters.mesos.master_reading import MasterReader, StateLimits, Unreadable
from etcdmesos.adapters.processes.etcd_trial import has_option
from etcdmesos.cluster.configuration import after_applying
from etcdmesos.cluster.queries.setting_values import settings_version
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS, ClusterConfig, cluster_values
from etcdmesos.cluster.state.events import ApplyConfigAsked, ConfigAsked, SetConfigAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.config import applied_settings
from etcdmesos.config.backups import BackupSetup
from etcdmesos.config.ciphers import cipher_problem
from etcdmesos.config.programs import ProgramSet, try_etcd
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.config.scheduler_warnings import cluster_warnings, ignored_setting_warnings
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.options import option_name
from etcdmesos.loggers import collect_warnings, get_logger

log = get_logger("etcdmesos.scheduler")

MASTER_SECONDS = 5.0
"""The timeout for each request to the master.  Settings can be changed while it is down."""


@frozen
class SettingsCheck:
    """Refuses what a start of this scheduler would refuse, and warns of what `check` would."""

    setup: SchedulerSetup
    programs: ProgramSet
    from_file: frozenset[str]
    detector: MasterDetector
    current_model: Callable[[], Model]

    def __call__(self, kind: type[ConfigAsked], params: Mapping[str, Any]) -> CheckedSettings:
        """Check a request of this `kind`, with a real etcd.  Raises BadUsage."""
        model, own = self.current_model(), self.setup.config
        fields = dict(params)
        with collect_warnings() as warnings:
            if kind is ApplyConfigAsked:
                config = applied_settings.with_new_file(
                    own, model.record.config, params["settings"]
                )
                fields["omitted"] = tuple(n for n in CLUSTER_FLAGS if n not in params["settings"])
            else:
                config = self._edited(model, kind, params)
                # The other values are those of `model`, so they must not have changed since.
                fields["version"] = params.get("version") or settings_version(model)
            fields["settings"] = settings = ClusterConfig(**cluster_values(config))
            self._test(config)
            self._warn(after_applying(model, settings))
        report = {
            "warnings": list(dict.fromkeys(warnings)),
            "scheduler_flags": applied_settings.scheduler_flag_rows(own, self.from_file),
        }
        return CheckedSettings(fields, report)

    def _edited(
        self, model: Model, kind: type[ConfigAsked], params: Mapping[str, Any]
    ) -> SchedulerConfig:
        """Return the settings in effect, as changed by `config set` or `config unset`."""
        own, applied = self.setup.config, model.record.config
        if kind is SetConfigAsked:
            return applied_settings.with_values(own, applied, params["settings"])
        config = applied_settings.without_values(own, applied, params["names"])
        for name in params["names"]:
            option = option_name(name.partition("=")[2])
            if option and option not in map(option_name, (applied or own).etcd_option):
                if not has_option(self.programs.etcd, self.programs.etcd_version, option):
                    raise BadUsage(f"etcd has no option {option!r:.50}: see config show")
                log.warning("etcd-option=%s is not set", option)
        return config

    def _test(self, config: SchedulerConfig) -> None:
        """Raise BadUsage if this scheduler could not start with `config`."""
        setup = self.setup
        BackupSetup.read(config, setup.task_user, setup.backups.open_target)
        if config.ca_cert_file and (problem := cipher_problem(config.etcd_option)):
            raise BadUsage(problem)
        try_etcd(config, setup.certificates, self.programs.etcd, self.programs.etcd_version)

    def _warn(self, model: Model) -> None:
        """Log the warnings about the settings of `model`."""
        config = applied_settings.in_effect(self.setup.config, model)
        for warning in (*ignored_setting_warnings(config), *cluster_warnings(config)):
            log.warning(warning)
        try:
            with closing(self._master_reader()) as reader:
                model = self._with_state(model, reader)
                now = model.unix_time(time.monotonic())
                room.check_agents(model, reader, room.read_policy(reader), now)
        except room.NoRoom as error:
            log.warning("%s: %s", error, error.remedy)
        except Unreadable as error:
            log.warning("could not check whether the agents have room: %s", error)

    def with_master_state(self, model: Model) -> Model:
        """Return `model` with the master's current state, if that can be read."""
        with suppress(Unreadable), closing(self._master_reader()) as reader:
            return self._with_state(model, reader)
        return model

    def _master_reader(self) -> MasterReader:
        return MasterReader(
            self.detector,
            credentials=self.setup.master.credentials,
            limits=StateLimits(seconds=MASTER_SECONDS),
            tls_identity=self.setup.master.tls_identity,
        )

    def _with_state(self, model: Model, reader: MasterReader) -> Model:
        state = reader.state(self.setup.config.framework, self.setup.config.mesos_role)
        return evolve(model, mesos=evolve(model.mesos, master_state=state))
