"""Helpers for tests that apply settings to a running cluster."""

from attrs import evolve

from etcdmesos.cluster.requests.history import request_entries
from etcdmesos.cluster.status import report
from etcdmesos.simulation.facts import Stepped
from tests.simulation.scenarios.quorum_risks import (
    healthy_cluster,
    phase,
    run_until,
    saved_record,
)


def running_cluster(agents=5, size=3, **options):
    """Return a world whose cluster has been healthy for 20 s, and whose agents keep sandboxes."""
    world = healthy_cluster(None, agents, size, keeps_sandboxes=True, **options)
    world.run(20.0)
    return world


def apply_settings(world, **changes):
    """Apply the schedulers' file with `changes`, and return the history's entry about it."""
    facts = []
    world.listeners.append(facts.append)
    world.operator.apply_config(**changes)
    world.run(1.0)
    world.listeners.remove(facts.append)
    steps = (fact for fact in facts if isinstance(fact, Stepped))
    [entry] = [entry for fact in steps for entry in request_entries(fact.event, fact.step)]
    return entry.text


def finding_text(world, name="configuration"):
    """Return the current findings of the kind `name`, one on each line."""
    findings = report.current_findings(world.scheduler.model, world.scheduler.now)
    return "\n".join(entry.text for entry in findings if entry.kind.value == name)


def restart_with_flags(world, **flags):
    """Restart the schedulers with these flags, and wait until the cluster is healthy."""
    epoch = saved_record(world).epoch
    world.settings = world.settings.with_config(evolve(world.settings.config, **flags))
    world.restart_schedulers()
    run_until(world, lambda: saved_record(world).epoch > epoch and phase(world) == "healthy")
