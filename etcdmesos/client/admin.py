"""`Client` reads a cluster's status, and requests operations from its scheduler."""

import math
from collections.abc import Iterable
from contextlib import ExitStack, closing
from functools import partial
from typing import Any, Literal, Self

from attrs import field, frozen

from etcdmesos.adapters.admin_tokens import checked_token, read_token
from etcdmesos.adapters.certificates.identity import IdentityProvider, identity_from_files
from etcdmesos.client import closure, outcomes
from etcdmesos.client.connection import NO_TOKEN, Connection, Schedulers, Token, admin_address
from etcdmesos.client.dry_runs import DryRuns
from etcdmesos.client.operation import Operation, await_healthy, await_outcome
from etcdmesos.client.reporter import Reporter
from etcdmesos.client.settings import SettingsChange, change_settings
from etcdmesos.client.status import Document, Status
from etcdmesos.config.secrets import masked_repr
from etcdmesos.config.tls import tls_files
from etcdmesos.errors import BadUsage
lazy from etcdmesos.client import restore
lazy from etcdmesos.client.repository import At
lazy from etcdmesos.client.restore import Restore
lazy from etcdmesos.client.zookeeper import ZooKeeperSchedulers


@frozen(kw_only=True)
class ClientConfig:
    """How to reach the schedulers of one cluster.  The fields are etcd-mesos-ctl's flags."""

    admin: str = field(repr=masked_repr)
    """Comma-separated host:port addresses, or the schedulers' -zk-framework-persist URL."""
    token: str | Token = field(default="", repr=False)
    """The admin token.  It takes precedence over `token_file`."""
    token_file: str = ""
    admin_ca_file: str = ""
    zk_ca_file: str = ""
    zk_cert_file: str = ""
    zk_key_file: str = ""

    def zookeeper_tls_files(self) -> tuple[str, str, str] | None:
        """Check and return the files for ZooKeeper, if it uses TLS.  Raises BadUsage."""
        return tls_files("zk", self.zk_ca_file, self.zk_cert_file, self.zk_key_file)


class Client:
    """A client for one cluster, for use by one thread.  Each request finds the active scheduler.

    All requests can raise NoAnswer and Refused.  An operation needs the token, and its method
    returns as soon as the scheduler has accepted it.
    """

    def __init__(self, config: ClientConfig, *, reporter: Reporter | None = None) -> None:
        """Read the files of `config`, without connecting yet.  Raises BadUsage."""
        self.config = config
        self._resources = ExitStack()
        self.connection = Connection(
            self._schedulers(), _token(config), admin_identity(config.admin_ca_file), reporter
        )
        self.dry_run = DryRuns(self.connection)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the client's ZooKeeper session, if it has one.  The cluster is not affected."""
        self._resources.close()

    # Reading

    def status(self) -> Status:
        """Return the active scheduler's status, or a standby's if no scheduler is active."""
        return Status(self.get("status"))

    def get(self, path: str, *, with_token: bool = False) -> Any:
        """Return the decoded JSON of a route below /v1, such as "events"."""
        return self.connection.get(path, with_token=with_token)

    def wait_until_healthy(self, timeout: float | None = None) -> Status:
        """Return the first healthy status, and retry failed requests.  Raises WaitTimeout."""
        return await_healthy(self.connection, timeout)

    # Maintenance

    def backup(self) -> Operation:
        """Take a backup now."""
        return self._start(
            "backup", {}, outcomes.backup_outcome(self._status_before()), outcomes.backup_steps
        )

    def resize(self, size: int) -> Operation:
        """Add or remove members, one at a time, until the cluster has `size` members."""
        return self._start(
            "resize", {"size": size}, outcomes.resize_outcome(size), outcomes.member_steps
        )

    def replace(self, member: str, *, undo: bool = False) -> Operation:
        """Add a new member and then remove `member`.  With `undo`, cancel that replacement."""
        fields = {"member": member, "undo": undo}
        outcome = None if undo else outcomes.replace_outcome(member)
        return self._start("replace", fields, outcome, outcomes.member_steps)

    def restart(self, member: str) -> Operation:
        """Restart a member with its data."""
        outcome = outcomes.restart_outcome(self._status_before(), member)
        return self._start("restart", {"member": member}, outcome, outcomes.member_steps)

    def rollout(
        self,
        action: Literal["start", "pause", "resume", "stop", "undo"] = "start",
        *,
        without_backup: bool = False,
    ) -> Operation:
        """Start or control an update of the members to the settings."""
        fields = {"action": action, "without_backup": without_backup}
        finished = outcomes.rollout_outcome  # "pause" and "stop" have no outcome to wait for
        by_action = {"start": finished, "resume": finished, "undo": outcomes.rollout_undo_outcome}
        return self._start("rollout", fields, by_action.get(action), outcomes.rollout_steps)

    def move_leader(self, member: str = "") -> Operation:
        """Transfer etcd's leadership, by default to the member with the newest data."""
        return self._start(
            "move-leader", {"member": member}, outcomes.move_leader_outcome(self._status_before())
        )

    def defrag(self) -> Operation:
        """Compact all history, and defragment the members."""
        outcome = outcomes.defrag_outcome(self._status_before())
        return self._start("defrag", {}, outcome, outcomes.defrag_steps)

    def pause(self, seconds: float = 0, *, reason: str = "") -> Operation:
        """Stop the scheduler from changing the cluster.  0 seconds means until `resume`."""
        seconds = math.ceil(seconds)
        fields = {"seconds": seconds, "reason": reason}
        return self._start("pause", fields, outcomes.pause_outcome(seconds), by_history=False)

    def resume(self) -> Operation:
        """End a pause, or continue the stopped takeover of an external cluster (-adopt)."""
        return self._start("resume", {})

    def revoke(self, serial: str) -> Operation:
        """Have the members reject the client certificate with this serial number, in hex."""
        return self._start("revoke", {"serial": serial}, outcomes.revoke_outcome, by_history=False)

    # Settings.  A change with the `version` of its dry run makes only the difference shown there.

    def set_config(self, settings: Document, *, version: str = "") -> SettingsChange:
        """Change these settings, by flag name, and no others.  Values are as for `apply_config`."""
        return change_settings(self.connection, "set-config", {"settings": settings}, version)

    def unset_config(self, *names: str, version: str = "") -> SettingsChange:
        """Return these settings to the active scheduler's own values, or else to their defaults."""
        return change_settings(self.connection, "unset-config", {"names": names}, version)

    def export_config(self) -> Document:
        """Return the settings in effect, as `apply_config` takes them."""
        return dict(self.get("config/export")["settings"])

    def apply_config(self, settings: Document, *, version: str = "") -> SettingsChange:
        """Replace all the settings, by flag name.  Times are in seconds, and sizes in MiB."""
        return change_settings(self.connection, "apply-config", {"settings": settings}, version)

    def reset_config(self, *, version: str = "") -> SettingsChange:
        """Replace the settings with those that the active scheduler was started with."""
        return change_settings(self.connection, "reset-config", {}, version)

    # Recovery

    def reseed(self, member: str = "") -> Operation:
        """Start a new cluster from a survivor, by default the one with the newest data."""
        outcome, steps = (
            outcomes.reseed_outcome(self._status_before()),
            outcomes.steps_during("reseeding"),
        )
        return self._start("reseed", {"member": member}, outcome, steps)

    def restore(
        self,
        source: str = "latest",
        *,
        at: At | None = None,
        older: bool = False,
        over_living: bool = False,
        without_leased: bool | None = None,
    ) -> Restore:
        """Replace all data of the cluster with a backup, or with its state at the moment `at`.

        `older` allows an older backup if the newest is damaged.  `over_living` allows replacing a
        running cluster.  `without_leased` leaves out all leases and their keys.  If leased keys
        of a running cluster would change, it must be True or False, or else Refused is raised.
        """
        request = restore.RestoreRequest(
            source, at=at, older=older, over_living=over_living, without_leased=without_leased
        )
        return restore.start(self.connection, request.resolved(self.connection))

    def cancel_restore(self) -> Operation:
        """Cancel the restore of a lost cluster, unless its new member is already launched."""
        return self._start("cancel-restore", {})

    def declare_dead(self, *members: str) -> Operation:
        """Declare members dead when Mesos cannot confirm it."""
        return self._start("declare-dead", {"members": members})

    def release(self, *members: str) -> Operation:
        """Delete the data of former members."""
        return self._start("release", {"members": members})

    def acknowledge(self, finding: str = "") -> Operation:
        """Clear a warning in the status: `data_loss`, which is the default, or `backup_target`."""
        return self._start("acknowledge", {"finding": finding} if finding else {})

    # Migration and removal

    def move_in(self) -> Operation:
        """Replace all external members with members on Mesos."""
        return self._start("move-in", {}, outcomes.move_in_outcome, outcomes.member_steps)

    def move_out(self, member: str = "") -> Operation:
        """Move the cluster off Mesos by one step: add the external member NAME=PEER_URL.

        The operation's result is the command line that starts that member.  Without `member`, none
        is added, and members on Mesos are removed as the existing external members catch up.
        """
        name = member.partition("=")[0]
        outcome = outcomes.move_out_outcome(name) if name else None
        # Wait for the command line in the status.  The scheduler's history of requests is no help,
        # because it counts this request as done once it is accepted.
        return self._start("move-out", {"member": member}, outcome, by_history=False)

    def close_cluster(self, *, retry_for: float = 30.0) -> closure.Closing:
        """Stop all writes, and store the rest of the change log.

        Waiting raises OperationFailed once a step has failed for `retry_for` seconds.
        """
        return closure.Closing(self.connection, self.connection.submit("close", {}), retry_for)

    def reopen_cluster(self, *, force: bool = False, retry_for: float = 30.0) -> Operation:
        """Allow writes again after `close_cluster`.

        `force` does so even if the change log's "closed" mark cannot be removed.  Waiting raises
        OperationFailed once a step has failed for `retry_for` seconds.
        """
        accepted = self.connection.submit("reopen", {"force": force})
        wait = partial(closure.await_reopened, self.connection, accepted.request_id, retry_for)
        return Operation(accepted, wait)

    def uninstall(self, cluster_name: str, *, without_backup: bool = False) -> Operation:
        """Back up the last writes, and remove the cluster.  Its name is a safeguard."""
        fields = {"cluster": cluster_name} | ({"without_backup": True} if without_backup else {})
        return self._start(
            "uninstall", fields, outcomes.uninstall_outcome, outcomes.uninstall_steps
        )

    def rebuild(self, *, force: bool = False, without: Iterable[str] = ()) -> Operation:
        """Rebuild a lost, damaged or outdated record.  `without` gives up unread members' data."""
        fields = {"force": force, "without": list(without)}
        return self._start("rebuild", fields, outcomes.rebuild_outcome, outcomes.rebuild_steps)

    def forget(self, cluster_name: str) -> Operation:
        """Archive the scheduler's saved state of a cluster whose framework Mesos has removed."""
        return self._start("forget", {"cluster": cluster_name})

    def _status_before(self) -> Document:
        """Return the status before an operation, which is needed to recognize its result."""
        self.connection.require_token()
        self.connection.await_takeover()
        return self.status().document

    def _start(
        self,
        operation: str,
        fields: Document,
        outcome: outcomes.Outcome | None = None,
        steps: outcomes.Steps = lambda _: [],
        *,
        by_history: bool = True,
    ) -> Operation:
        """Request an operation, and return a handle to wait for it.

        `outcome` recognizes its end in a status; without one, it is complete once accepted.  With
        `by_history`, the scheduler's history of requests decides, and `outcome` is the fallback.
        `steps` turns a status into progress lines.
        """
        accepted = self.connection.submit(operation, fields)
        if outcome is None:
            return Operation(accepted)
        request_id = accepted.request_id if by_history else ""
        wait = partial(await_outcome, self.connection, outcome, steps, order=request_id)
        return Operation(accepted, wait)

    def _schedulers(self) -> Schedulers:
        """Return the schedulers' addresses, or for a zk:// URL a callable that looks them up."""
        try:
            address = admin_address(self.config.admin)
        except ValueError as error:
            raise BadUsage(f"-admin: {error}") from None
        if not address.startswith("zk://"):
            return address
        schedulers = ZooKeeperSchedulers(address, self.config.zookeeper_tls_files())
        return self._resources.enter_context(closing(schedulers))


def token_from_file(path: str) -> Token:
    """Read the admin token from a file.  Raises BadUsage."""
    return Token(read_token("token-file", path), f"-token-file={path}")


def _token(config: ClientConfig) -> Token:
    if isinstance(config.token, Token):
        return config.token
    if config.token:
        origin = "ClientConfig.token"
        return Token(checked_token(config.token, origin), origin)
    return token_from_file(config.token_file) if config.token_file else NO_TOKEN


def admin_identity(ca_file: str) -> IdentityProvider | None:
    """Read -admin-ca-file, if it is set.  Raises BadUsage."""
    try:
        return identity_from_files(ca_file, "", "") if ca_file else None
    except BadUsage as error:
        raise BadUsage(f"-admin-ca-file={error}") from None
