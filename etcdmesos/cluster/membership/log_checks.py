"""This planner asks the executors whether the etcd of -etcd-bin can read their members' logs.

It asks only before an upgrade that drops support for old data.  No member is launched with the new
etcd until every executor has confirmed.
"""

from etcdmesos.cluster.configuration import with_settings
from etcdmesos.cluster.queries.configured import configured_settings
from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.queries.versions import (
    NO_V2_STORE,
    raft_log_blocker,
    running_versions,
    version_blocker,
)
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.protocol.orders import CheckLog, CheckV2Store

_CHECKED_BY_EXECUTORS = (Code.ETCD_V2_KEYS, Code.ETCD_LOG_OLD, Code.ETCD_LOG_UNKNOWN)


def plan_log_checks(context: Context) -> Context:
    """Ask the executors, before an upgrade, whether the new etcd can read their members' data.

    Each is asked every `check_log_again` seconds until it confirms.  etcd 3.6 rejects keys in the
    v2 store, so older members are checked for those.  3.7 rejects v2 requests in the raft log.
    """
    model = context.model
    # While a rollout is being undone, the settings in effect have the former etcd.
    with_new_etcd = with_settings(model, configured_settings(model))
    blocker = version_blocker(with_new_etcd)
    if blocker is None or blocker.code not in _CHECKED_BY_EXECUTORS:
        # Other blockers come first: a member that is too old could write v2 requests after a check.
        return context
    versions = running_versions(model)
    for member in reachable_members(model):
        if raft_log_blocker(with_new_etcd, member, versions.get(member.name)) is None:
            continue
        task_id = member.tasks[-1].id
        check_at = model.task_view(task_id).check_raft_log_at  # a new task is due at once
        if context.now >= check_at:
            check_at = context.now + model.settings.check_log_again
            context = context.update_task_view(task_id, check_raft_log_at=check_at)
            major_and_minor = versions[member.name][:2]
            may_have_v2_store = major_and_minor < NO_V2_STORE
            command_class = CheckV2Store if may_have_v2_store else CheckLog
            command = command_class(task_id=task_id, epoch=model.record.epoch)
            context = context.emit(executor_message(member, command))
        context = context.wake_by(check_at)
    return context
