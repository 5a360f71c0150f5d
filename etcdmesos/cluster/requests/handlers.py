"""Lists the handlers for the cluster's chart, and the end conditions for the history."""

from collections.abc import Mapping

from etcdmesos.cluster.requests import (
    acknowledge,
    backup,
    cancel_restore,
    close,
    configure,
    declare_dead,
    defrag,
    move,
    move_leader,
    pause,
    rebuild,
    release,
    replace,
    reseed,
    resize,
    restart,
    restore,
    revoke,
    rollout,
    uninstall,
)
from etcdmesos.cluster.requests.order import EndCondition

MODULES = (
    acknowledge,
    backup,
    cancel_restore,
    close,
    configure,
    declare_dead,
    defrag,
    move,
    move_leader,
    pause,
    rebuild,
    release,
    replace,
    reseed,
    resize,
    restart,
    restore,
    revoke,
    rollout,
    uninstall,
)
"""The modules whose functions the chart can name as actions."""

END_CONDITIONS: Mapping[str, EndCondition] = {
    "backup": backup.backup_result,
    "close": close.close_result,
    "defrag": defrag.defrag_result,
    "move-in": move.move_in_result,
    "move-leader": move_leader.move_leader_result,
    "pause": pause.pause_result,
    "rebuild": rebuild.rebuild_result,
    "reopen": close.reopen_result,
    "replace": replace.replace_result,
    "reseed": reseed.reseed_result,
    "resize": resize.resize_result,
    "restart": restart.restart_result,
    "restore": restore.restore_result,
    "restore-keys": backup.undo_backup_result,
    "rollout": rollout.rollout_result,
    "uninstall": uninstall.uninstall_result,
}
"""The end condition of each operation that continues after it is accepted."""


def ends_when_accepted(operation: str, arguments: Mapping[str, str]) -> bool:
    """Return whether a request is complete as soon as it is accepted."""
    match operation:
        case "replace":
            # Cancelling a replacement takes no time.
            return "undo" in arguments
        case "restore-keys":
            # The client restores the keys itself, so only a backup has to be waited for.
            return "result" in arguments or "without_backup" in arguments
        case "rollout":
            return arguments.get("action") in ("pause", "stop")
        case _:
            return operation not in END_CONDITIONS
