"""Which members still accept a certificate that was revoked."""

from etcdmesos.cluster.queries.expiry import certificate_view
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.protocol.orders import CertificateReport


def lacks_revocations(model: Model, report: CertificateReport) -> bool:
    """Return whether the executor has a revocation list, but not the record's."""
    return report.revoked is not None and not set(report.revoked).issuperset(model.record.revoked)


def members_without_revocations(model: Model) -> list[str]:
    """Return the members that may be running, and are not known to have the record's list."""
    names = []
    for member in model.record.members if model.record.revoked else ():
        view = certificate_view(model, member)
        is_behind = view and (view.report is None or lacks_revocations(model, view.report))
        if is_behind or _takes_no_list(model, member):
            names.append(member.name)
    return names


def revocation_warning(model: Model) -> Reason | None:
    """Name the members that cannot reject the revoked certificates, if there are any."""
    names = tuple(member.name for member in model.record.members if _takes_no_list(model, member))
    return (
        Reason(Code.REVOCATION_IGNORED, members=names) if names and model.record.revoked else None
    )


def _takes_no_list(model: Model, member: Member) -> bool:
    view = certificate_view(model, member)
    has_no_list = view is not None and view.report is not None and view.report.revoked is None
    return has_no_list or member.is_external or member.scheme != "https"
