"""Creates botocore sessions that also work in a single-file executable.

To assume a role, botocore calls STS.  It opens the description of that service and its CA bundle
by their paths, which fails inside an executable's zip archive.
"""

import functools
import json
import os
import pkgutil
import ssl
from pathlib import Path
from typing import Any

lazy from botocore import BOTOCORE_ROOT
lazy from botocore.exceptions import DataNotFoundError
lazy from botocore.session import Session

from etcdmesos.adapters.memory_file import memory_file


def new_session() -> Any:
    """Return a session that reads the AWS configuration as it is now."""
    session = Session()
    in_archive = not Path(BOTOCORE_ROOT).is_dir()
    if in_archive:
        # botocore expects its service definitions and CA bundle on disk, not in a zip archive.
        session.register_component("data_loader", _ArchiveLoader())
        ca_file = (
            session.get_config_variable("ca_bundle")
            or os.environ.get("REQUESTS_CA_BUNDLE")
            or ssl.get_default_verify_paths().cafile
            or _bundled_ca_file()
        )
        session.set_config_variable("ca_bundle", ca_file)
    return session


class _ArchiveLoader:
    """Replaces botocore's loader, and reads the files that packaging/botocore_data.py adds."""

    def load_data(self, name: str) -> Any:
        try:
            return json.loads(_read(f"data/{name}.json"))
        except OSError:
            raise DataNotFoundError(data_path=name) from None

    def load_data_with_path(self, name: str) -> tuple[Any, str]:
        return self.load_data(name), name

    def load_service_model(
        self, service_name: str, type_name: str, api_version: str | None = None
    ) -> Any:
        del api_version  # the archive has only the newest
        return self.load_data(f"{service_name}/{type_name}")

    def is_builtin_path(self, _path: str) -> bool:
        """Tell botocore that every data file is its own, and not a user's override."""
        return True


@functools.cache
def _bundled_ca_file() -> str:
    """Return the path of a copy of botocore's CA bundle, which lasts until the process exits."""
    path = f"/proc/self/fd/{memory_file('cacert.pem')}"
    Path(path).write_bytes(_read("cacert.pem"))
    return path


def _read(name: str) -> bytes:
    return pkgutil.get_data("botocore", name) or b""
