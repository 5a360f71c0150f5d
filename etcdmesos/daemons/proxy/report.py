"""Builds the report that the proxy sends with each request to its scheduler."""

import socket

from etcdmesos.adapters.certificates.chain import client_expiry
from etcdmesos.adapters.certificates.client_files import ClientFiles
from etcdmesos.protocol.proxy_report import HEADER, ProxyReport, encode, sanitize_header_field
from etcdmesos.version import VERSION


def report_headers(framework: str, listen: str, files: ClientFiles | None) -> dict[str, str]:
    """Return the headers that tell the scheduler this proxy's address, version and TLS expiry."""
    report = ProxyReport(
        framework=framework,
        host=sanitize_header_field(socket.gethostname()),
        listen=sanitize_header_field(listen),
        version=VERSION,
        certificate_expiry=client_expiry(files.identity()) if files else None,
    )
    return {HEADER: encode(report)}
