"""Finds a bucket's region in an S3 error response, and the endpoint for that region.

Only the region's name is taken from a response.  Requests carry backups and session tokens, so they
never go to a host that a response names.
"""

import re
from collections.abc import Mapping

_DOMAINS = {
    "cn-": "amazonaws.com.cn",
    "eusc-": "amazonaws.eu",
    "us-iso-": "c2s.ic.gov",
    "us-isob-": "sc2s.sgov.gov",
    "eu-isoe-": "cloud.adc-e.uk",
    "us-isof-": "csp.hci.ic.gov",
}
"""The domain for each region prefix, as in botocore.  Other regions use amazonaws.com."""
_GLOBAL_ENDPOINT = "https://s3.amazonaws.com"
_WRONG_REGION_STATUSES = (301, 302, 307, 400)
"""S3 redirects a request to the wrong endpoint, and rejects a signature for the wrong region."""


def aws_endpoint(region: str) -> str:
    """Return AWS's public S3 endpoint in `region`."""
    domains = (domain for prefix, domain in _DOMAINS.items() if region.startswith(prefix))
    return f"https://s3.{region}.{next(domains, 'amazonaws.com')}"


def endpoint_in(region: str, endpoint: str) -> str:
    """Move a public endpoint of AWS to `region`.  Return any other endpoint unchanged."""
    old_region = endpoint.removeprefix("https://s3.").partition(".")[0]
    is_public = endpoint in (_GLOBAL_ENDPOINT, aws_endpoint(old_region))
    return aws_endpoint(region) if is_public else endpoint


def bucket_region(status: int, headers: Mapping[str, str], body: bytes) -> str:
    """Return the region that an error response asks for, or "" if it names no valid region."""
    if status not in _WRONG_REGION_STATUSES:
        return ""
    in_body = re.search(r"<Region>([^<]*)</Region>", body.decode(errors="replace"))
    region = headers.get("x-amz-bucket-region") or (in_body[1] if in_body else "")
    return region if re.fullmatch(r"[A-Za-z0-9_-]{1,63}", region) else ""
