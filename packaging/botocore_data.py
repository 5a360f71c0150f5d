"""Selects the part of botocore's 30 MB of data that an executable needs to get AWS credentials.

etcdmesos/adapters/backups/targets/aws_session.py reads these files from the archive.
"""

import json

SERVICES = ("sts", "sso", "sso-oidc", "signin")
"""The services that botocore's credential providers call."""


def files() -> dict[str, bytes]:
    """Return the content of each file, by its path in the archive."""
    from botocore.loaders import Loader  # pip builds the executor without botocore

    # The default search path includes ~/.aws/models, which must not affect a build.
    loader = Loader([Loader.BUILTIN_DATA_PATH], include_default_search_paths=False)
    general = ("_retry", "endpoints", "partitions", "sdk-default-configuration")
    data = {name: loader.load_data(name) for name in general}
    for service in SERVICES:
        for kind in ("service-2", "endpoint-rule-set-1"):
            data[f"{service}/{kind}"] = loader.load_service_model(service, kind)
    # Each session parses the endpoints, which take 1.2 MB for all services.
    needed = {data[f"{service}/service-2"]["metadata"]["endpointPrefix"] for service in SERVICES}
    for partition in data["endpoints"]["partitions"]:
        services = partition["services"]
        partition["services"] = {name: services[name] for name in services if name in needed}
    return {f"botocore/data/{name}.json": json.dumps(data[name]).encode() for name in data}
