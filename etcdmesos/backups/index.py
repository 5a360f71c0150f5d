"""The index: one file with copies of many manifests and drill results, which never change.

It is only a cache.  The copies are verbatim, so they keep the fields of later versions.
"""

import gzip
import json
import zlib
from collections.abc import Mapping

INDEX = "manifests.gz"
"""The name of the index file."""
FORMAT = 1
MAX_INDEX_BYTES = 128 * 1024 * 1024
_GZIP_WBITS = 16 + zlib.MAX_WBITS


def encode(files: Mapping[str, bytes]) -> bytes:
    """Return the index of `files`, which maps names to contents.  gzip adds the checksum."""
    texts = {name: content.decode("latin-1") for name, content in files.items()}
    document = json.dumps({"format": FORMAT, "files": texts}, sort_keys=True)
    return gzip.compress(document.encode(), compresslevel=6, mtime=0)


def decode(data: bytes) -> dict[str, bytes]:
    """Return the index's files by name, or {} if it is damaged or has another format."""
    stream = zlib.decompressobj(_GZIP_WBITS)
    try:
        document = json.loads(stream.decompress(data, MAX_INDEX_BYTES))
        if not stream.eof or document["format"] != FORMAT:
            return {}
        return {name: text.encode("latin-1") for name, text in document["files"].items()}
    except zlib.error, ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return {}
