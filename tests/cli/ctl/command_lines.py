"""Command lines of etcd-mesos-ctl, and the request that each sends to the scheduler."""

from etcdmesos.backups.moment import Moment
from etcdmesos.cluster.state import events as e

BACKUP = "20261229T041027Z-c4d9b81c-g1-e1"
EXTERNAL_MEMBER = "infra1=http://10.0.1.1:2380"
REQUESTS = {
    "acknowledge": (e.AcknowledgeAsked, {}),
    "acknowledge backup_target": (e.AcknowledgeAsked, {"finding": "backup_target"}),
    "backup now": (e.BackupAsked, {}),
    "close": (e.CloseAsked, {}),
    "config reset": (e.ResetConfigAsked, {}),
    "declare-dead etcd-2 etcd-3": (e.DeclareDeadAsked, {"members": ("etcd-2", "etcd-3")}),
    "defrag": (e.DefragAsked, {}),
    "forget shop": (e.ForgetAsked, {"cluster": "shop"}),
    "move-in": (e.MoveInAsked, {}),
    "move-leader": (e.MoveLeaderAsked, {}),
    "move-leader etcd-2": (e.MoveLeaderAsked, {"member": "etcd-2"}),
    "move-out": (e.MoveOutAsked, {}),
    f"move-out {EXTERNAL_MEMBER}": (e.MoveOutAsked, {"member": EXTERNAL_MEMBER}),
    "pause": (e.PauseAsked, {}),
    "pause -for=2h -reason='a & b'": (e.PauseAsked, {"seconds": 7200, "reason": "a & b"}),
    "pause -for=0.2s": (e.PauseAsked, {"seconds": 1}),  # 0 would never end
    "rebuild": (e.RebuildAsked, {}),
    "rebuild -force": (e.RebuildAsked, {"force": True}),
    "rebuild -without=etcd-2 -without=backups": (
        e.RebuildAsked,
        {"without": ("etcd-2", "backups")},
    ),
    "release etcd-2 etcd-3": (e.ReleaseAsked, {"members": ("etcd-2", "etcd-3")}),
    "reopen": (e.ReopenAsked, {}),
    "reopen -force": (e.ReopenAsked, {"force": True}),
    "replace etcd-2": (e.ReplaceAsked, {"member": "etcd-2"}),
    "replace etcd-2 -undo": (e.ReplaceAsked, {"member": "etcd-2", "undo": True}),
    "reseed": (e.ReseedAsked, {}),
    "reseed -member=etcd-2": (e.ReseedAsked, {"member": "etcd-2"}),
    "resize 5": (e.ResizeAsked, {"size": 5}),
    "restart etcd-2": (e.RestartAsked, {"member": "etcd-2"}),
    "restore": (e.RestoreAsked, {}),
    f"restore {BACKUP}": (e.RestoreAsked, {"source": BACKUP}),
    "restore -at=42": (e.RestoreAsked, {"at": Moment(revision=42)}),
    "restore -at=2023-11-15T00:13:20.5+02:00": (e.RestoreAsked, {"at": Moment(time=1.7e9 + 0.5)}),
    "restore -cancel": (e.CancelRestoreAsked, {}),
    "restore -older": (e.RestoreAsked, {"older": True}),
    "restore -over-living": (e.RestoreAsked, {"over_living": True}),
    "restore -without-leased": (e.RestoreAsked, {"without_leased": True}),
    "restore -without-leased=false": (e.RestoreAsked, {"without_leased": False}),
    "resume": (e.ResumeAsked, {}),
    "revoke 0A:bc": (e.RevokeAsked, {"serial": "abc"}),
    "rollout start -without-backup": (e.RolloutAsked, {"action": "start", "without_backup": True}),
    "rollout undo": (e.RolloutAsked, {"action": "undo"}),
    "uninstall shop": (e.UninstallAsked, {"cluster": "shop"}),
    "uninstall shop -without-backup": (
        e.UninstallAsked,
        {"cluster": "shop", "without_backup": True},
    ),
}
"""The request of each command line, and the fields that differ from their defaults."""
