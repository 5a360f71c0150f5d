"""Compares a scheduler's config with the cluster that exists.  A difference raises Problem, unless
the manual has a procedure for it, as for a new role, principal, CA or target: that is a warning."""

from attrs import evolve

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.cluster.queries.copies import backups
from etcdmesos.cluster.queries.known_backups import describe_missing_backup, has_other_target
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.own_data import volume_role_blocker
from etcdmesos.cluster.queries.tls_mode import with_usable_tls
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.config.backups import BackupSetup
from etcdmesos.deployment.results import Problem
from etcdmesos.errors import CertificateRejected
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.master_state import MasterState

log = get_logger(__name__)

_MEMBER_SECONDS = 4.0


def compare_with_mesos(model: Model, state: MasterState) -> None:
    """Warn if the master lacks the cluster's framework, or has it with another principal."""
    own = next((f for f in state.frameworks if f.id == model.record.framework_id), None)
    if own is None:
        log.warning("Mesos lacks the record's framework: check -master and -zk-framework-persist")
    elif own.principal != model.settings.principal:
        log.warning(
            "Mesos refuses a change of principal: set -mesos-authentication-principal=%r, or see "
            "etcd-mesos-ctl explain guide/mesos.md#authentication", own.principal,
        )  # fmt: skip
    if reason := volume_role_blocker(model, model.record.members):
        log.warning(reason)


def compare_with_backups(model: Model, setup: BackupSetup) -> None:
    """Check that the target has the newest backup that the record knows, and that a key fits it."""
    if missing := describe_missing_backup(model):
        if not (model.record.backups_unknown or has_other_target(model)):
            raise Problem(missing, "give this machine the same storage as the other schedulers")
        log.warning(missing)
    if (newest := next(iter(backups(model)), None)) and setup.lacks_key_for(newest.public_keys):
        log.warning("-backup-private-key-file cannot decrypt %s: add its key", newest.name)


def check_members(model: Model, user: EtcdUser | None, identity: IdentityProvider | None) -> str:
    """Check that the members accept the scheduler, and that a new member could join them."""
    views: dict[str, MemberView] = {}
    for member in with_usable_tls(model.record, model.settings).members:
        if member.is_external or not member.tasks or member.tasks[-1].final_state:
            continue
        gateway = Gateway(member.client_url, _MEMBER_SECONDS, user, identity)
        try:
            refusal = gateway.list_members().refusal
            views[member.name] = MemberView(latest=gateway.probe())
            version = gateway.cluster_version_or_empty()  # a downgrade lowers it first
            model = evolve(model, membership=evolve(model.membership, cluster_version=version))
        except GatewayError as error:
            refusal = str(error) if error.lacks_access else ""
            if isinstance(error, CertificateRejected):
                log.warning("check -ca-cert-file and -ca-key-file, and skip no step of a rotation")
            log.warning(Reason(Code.MEMBER_SILENT, member=member.name, said=str(error)))
        if refusal:
            raise Problem(refusal, "set -etcd-credentials-file to a user with the root role")
    if blocker := launch_blocker(evolve(model, member_views=views)):
        if blocker.code in (Code.ETCD_TOO_OLD, Code.ETCD_TOO_NEW, Code.ETCD_LOSES_WRITES):
            raise Problem(str(blocker))
        log.warning(blocker)
    return f"members that accept this scheduler: {len(views)}"
