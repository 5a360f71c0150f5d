"""Lists the log folders of older backups, newest first.  Only the restorable windows need them."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import evolve

from etcdmesos.backups.installation import Installation
from etcdmesos.cluster.queries.copies import installation
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.state.commands import CheckRestorable, Command, ListLogs
from etcdmesos.cluster.state.events import LogsListed
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.statemachine.context import event_of

BATCH = 16
PAUSE, RETRY = 0.2, 30.0
"""Seconds until the next batch, and the same after a failure."""


def unlisted_logs(model: Model) -> tuple[str, ...]:
    """The backups whose log folders are not known yet, newest first."""
    base = model.follower.base
    return _unlisted(installation(model), model.follower.older, base.name if base else "")


@memoised
def _unlisted(ours: Installation, older: Mapping[str, object], base: str) -> tuple[str, ...]:
    return tuple(name for name in ours.with_logs if name not in older and name != base)


def plan_survey(context: Context) -> Context:
    """List the next folders while the cluster serves, once the follower has opened its own."""
    model, follower = context.model, context.model.follower
    if not model.settings.change_log or not (unlisted := unlisted_logs(model)):
        return context
    if follower.base != follower.situation.base or model.record.suspect_logs:
        return context
    if model.under_way(ListLogs, CheckRestorable) or not assess(model, context.now).serving:
        return context
    if context.now < model.checks.list_at:
        return context.wake_by(model.checks.list_at)
    context = context.update(checks=evolve(model.checks, outdated=False))
    return context.ask(ListLogs(backups=unlisted[:BATCH]))


def take_logs(context: Context) -> Context:
    """Note what the folders have."""
    if not context.model.checks.outdated:
        logs = event_of(context, LogsListed).logs
        context = context.update(follower=context.model.follower.with_older(logs))
    return context.update(checks=evolve(context.model.checks, list_at=context.now + PAUSE))


def take_survey_failure(context: Context, _command: Command) -> Context:
    """Try again later."""
    return context.update(checks=evolve(context.model.checks, list_at=context.now + RETRY))
