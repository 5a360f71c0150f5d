"""The three files that a TLS client needs: the CA, and optionally a certificate and its key."""

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.errors import BadUsage


def tls_files(
    prefix: str, ca_file: str, cert_file: str, key_file: str
) -> tuple[str, str, str] | None:
    """Check the files of -PREFIX-ca-file, -PREFIX-cert-file and -PREFIX-key-file, and return them.

    Returns None if TLS is not used.  Raises BadUsage.
    """
    if bool(cert_file) != bool(key_file):
        raise BadUsage(f"-{prefix}-cert-file and -{prefix}-key-file must be set together")
    if not ca_file:
        if cert_file:
            raise BadUsage(f"-{prefix}-cert-file needs -{prefix}-ca-file")
        return None
    try:
        identity_from_files(ca_file, cert_file, key_file)
    except BadUsage as error:  # begins with the file's path
        files = {"ca": ca_file, "cert": cert_file, "key": key_file}
        kinds = (kind for kind, path in files.items() if str(error).startswith(f"{path}: "))
        raise BadUsage(f"-{prefix}-{next(kinds, 'ca')}-file={error}") from None
    return ca_file, cert_file, key_file
