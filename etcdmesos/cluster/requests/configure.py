"""The commands `config set`, `unset`, `apply` and `reset`, which change the cluster's settings."""

from collections.abc import Iterator
from typing import Any

from attrs import evolve

from etcdmesos.cluster.configuration import (
    after_applying,
    select_settings,
    set_by_command,
    with_set_by_command,
)
from etcdmesos.cluster.queries.configured import own_settings
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import share_an_agent
from etcdmesos.cluster.queries.quota import quota_blocker
from etcdmesos.cluster.queries.saved_settings import unread_settings_blocker
from etcdmesos.cluster.queries.setting_values import settings_version
from etcdmesos.cluster.reason import Code, Reason, refusal
from etcdmesos.cluster.replies import (
    phase_blocker,
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.requests.config_costs import costs, deleted_backups
from etcdmesos.cluster.requests.config_difference import Difference
from etcdmesos.cluster.rollout.running import (
    has_rollout_of_other_settings,
    outdated_voters,
    stop_rollout_of_other_settings,
)
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.events import (
    ApplyConfigAsked,
    ConfigAsked,
    SetConfigAsked,
    UnsetConfigAsked,
)
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.placement import AddAttempts
from etcdmesos.cluster.state.settings import RollingUpdate
from etcdmesos.cluster.status.rollout import lockout_warnings
from etcdmesos.statemachine.context import event_of

_CHANGED_MEANWHILE = refusal(
    "the settings have changed in the meantime, so nothing was done: run the command again"
)


def dry_run_of_config(model: Model, now: float, request: ConfigAsked) -> dict[str, Any]:
    """Describe what `request` would change."""
    after, difference = _result(model, request)
    fields = {**difference.to_json(), "version": settings_version(model)}
    if blocker := phase_blocker(model.phase, type(request)) or _blocker(model, after, request, now):
        return refused_dry_run(blocker, *difference.lines()) | fields | {"changed": False}
    fields["deleted_backups"] = sorted(deleted_backups(model, after))
    return {"refused": "", "lines": [*difference.lines(), *_consequences(model, after)], **fields}


def _result(before: Model, request: ConfigAsked) -> tuple[Model, Difference]:
    """Return the model after `request`, and the difference in its settings."""
    commanded = set_by_command(before.record)
    if isinstance(request, SetConfigAsked | UnsetConfigAsked):
        after = after_applying(before, request.settings)
        difference = Difference.between(before, after, (), ())
        commanded |= difference.names
    else:
        file = request if isinstance(request, ApplyConfigAsked) else None
        after = after_applying(before, file.settings if file else _own_config(before))
        omitted = file.omitted if file else ()
        difference = Difference.between(before, after, omitted, commanded)
        commanded = commanded.intersection(omitted) - difference.names
    return evolve(after, record=with_set_by_command(after.record, commanded)), difference


def _own_config(model: Model) -> ClusterConfig:
    """Return this scheduler's own settings.  Keys that it lacks stay, as they do for a file."""
    own = own_settings(model).config
    keys = own.backup_public_key or model.settings.config.backup_public_key
    return evolve(own, backup_public_key=keys)


def handle_config(context: Context) -> Context:
    """Save the settings in the record, and put them into effect."""
    before, request = context.model, event_of(context, ConfigAsked)
    after, difference = _result(before, request)
    if blocker := _blocker(before, after, request, context.now):
        return reply_refused(context, blocker)
    context = select_settings(context.update(record=after.record))
    if after.settings != before.settings:
        context = select_settings(stop_rollout_of_other_settings(context))
        context = _reschedule(_place_again(context), before)
    details = "; ".join([*difference.phrases(), *_consequences(before, after)])
    return reply_accepted(context, f"applied the settings: {details}", **difference.to_json())


def _blocker(before: Model, after: Model, request: ConfigAsked, now: float) -> Reason | None:
    """Return why the cluster cannot change to the settings of the model `after`, or None."""
    if blocker := request_blocker(before):
        return blocker
    is_edit = isinstance(request, SetConfigAsked | UnsetConfigAsked)
    if is_edit and (blocker := unread_settings_blocker(before)):
        return blocker
    if request.version not in ("", settings_version(before)):
        return _CHANGED_MEANWHILE
    record, old, new = before.record, before.settings, after.settings
    shared = share_an_agent(record.members) or share_an_agent(record.lost_members)
    if shared and new.single_instance_per_agent:
        return Reason(Code.MEMBERS_SHARE_AGENT)
    ends_log = old.change_log_interval and not new.change_log_interval and record.served
    needs_log = record.closure or record.reseed or not assess(before, now).serving
    if ends_log and needs_log:
        return refusal(
            "-change-log-interval=0: the change log may have the newest writes, so turn it off "
            "only while the cluster accepts writes"
        )
    return quota_blocker(after) if new.quota_bytes < old.quota_bytes else None


def _consequences(before: Model, after: Model) -> Iterator[str]:
    """Yield what the operator has to do, or to know, once the settings have changed."""
    rollout = after.record.rollout
    rollout_continues = rollout is not None and not rollout.stop_reason
    if has_rollout_of_other_settings(after):
        rollout_continues = False
        yield "this stops the rollout in progress"
    if not rollout_continues and (members := ", ".join(outdated_voters(after))):
        yield {
            RollingUpdate.MANUAL: f"to update {members}, run etcd-mesos-ctl rollout start",
            RollingUpdate.AUTO: f"-rolling-update=auto will update {members}",
            RollingUpdate.OFF: f"-rolling-update=off will not update {members}",
        }[after.settings.rolling_update]
    yield from map(str, lockout_warnings(after))
    yield from (f"warning: {cost}" for cost in costs(before, after))


def _place_again(context: Context) -> Context:
    """Forget what was decided about agents, and ask Mesos to offer the declined ones again."""
    mesos = evolve(context.model.mesos, suppressed=None)
    context = context.update_offer_search(ruled_out={})
    return context.update(mesos=mesos, placements={}, add_attempts=AddAttempts())


def _reschedule(context: Context, before: Model) -> Context:
    """Bring periodic work forward to the new intervals, and store the settings in a backup."""
    model, now = context.model, context.now
    if model.settings.compare_interval != before.settings.compare_interval:
        due_at = min(model.comparison.due_at, now + model.settings.compare_interval)
        context = context.update(comparison=evolve(model.comparison, due_at=due_at))
    # A new list of backups sets the time of the next one.  The check that follows takes a backup if
    # its settings differ.
    return context.update(
        backups=evolve(model.backups, next_list_at=now),
        checks=evolve(model.checks, due_at=now, outdated=True),
    )
