"""The dry run of an adoption, which changes nothing."""

from contextlib import closing
from typing import NamedTuple

from etcdmesos.adapters.etcd.finder import Finder
from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.migration.adoption import adoption_blockers, adoption_notes, adoption_steps
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.cluster.status.ignored_flags import tls_warnings_after_adoption
from etcdmesos.config.addresses import choose_addresses
from etcdmesos.config.programs import find_programs
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.daemons.scheduler.scheduler import log_warnings
from etcdmesos.etcd.versions import format_version


class AdoptionPlan(NamedTuple):
    """Whether the cluster can be adopted, with the steps or the blockers for the operator."""

    possible: bool
    lines: list[str]


def plan_adoption(setup: SchedulerSetup) -> AdoptionPlan:
    """Do a dry run of -adopt, which takes over an etcd cluster that runs outside Mesos.

    Checks the programs as a real start does, then the cluster.  Raises BadUsage and Unavailable.
    """
    log_warnings(setup)
    with (
        closing(setup.master.new_sessions()) as sessions,
        closing(setup.master.start_detector(sessions)) as detector,
    ):
        addresses = choose_addresses(setup.config, detector)
    version = format_version(find_programs(setup.config, setup.certificates).etcd_version)
    # The checks infer the agents' network from this URL.
    url = f"http://{addresses.advertised}:{setup.config.artifact_port}/"
    artifacts = Artifacts(executor_uri=url, etcd_uri=url, etcd_sha256="", etcd_version=version)
    finder = Finder(
        user=setup.etcd_user,
        tls_identity=setup.certificates.external_tls_identity,
        issue_trial_identity=setup.certificates.trial_member,
    )
    return inspect_cluster(setup.settings(artifacts), finder)


def inspect_cluster(settings: Settings, finder: Finder) -> AdoptionPlan:
    """Query the external cluster in -adopt, and return the steps or blockers for taking it over."""
    try:
        cluster = finder.find(settings.adopt)
    except GatewayError as error:
        return AdoptionPlan(False, [f"nothing would be done: the cluster does not answer: {error}"])
    notes = [f"note: {line}" for line in adoption_notes(cluster, settings)]
    model = Controller().start(settings)
    if blockers := [f"blocker: {reason}" for reason in adoption_blockers(model, cluster, 0.0)]:
        return AdoptionPlan(False, [*notes, *blockers])
    notes += [f"note: {reason}" for reason in tls_warnings_after_adoption(model, cluster)]
    return AdoptionPlan(True, [*notes, *adoption_steps(cluster)])
