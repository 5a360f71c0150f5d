#!/usr/bin/env python3
"""Writes etcdmesos/adapters/etcd/etcdrpc/descriptors.py from the .proto files beside it.

Run by the Python of .venv, which has protoc; --check says whether the file is up to date.
"""

import argparse
import base64
import re
import sys
import tempfile
import zlib
from pathlib import Path

from grpc_tools import protoc

from steps import ROOT, print_stderr

FOLDER = ROOT / "etcdmesos" / "adapters" / "etcd" / "etcdrpc"
TARGET = FOLDER / "descriptors.py"
MODULE_HEADER = '''\
"""The messages of etcd's API as descriptors: `make etcd-messages` makes them from the .proto files.

Copyright The etcd Authors, licensed under the Apache License 2.0.
"""

import base64
import zlib


def descriptors() -> bytes:
    """A FileDescriptorSet: protobuf's own form of .proto files."""
    return zlib.decompress(base64.b64decode(_PACKED))


_PACKED = """
'''
LINE_LENGTH = 96


def main() -> int:
    parser = argparse.ArgumentParser(description="write the descriptors of etcd's messages")
    parser.add_argument("--check", action="store_true", help="write nothing; 1 if it is outdated")
    check: bool = parser.parse_args().check
    descriptors = compile_protos()
    # Compare the uncompressed content, because zlib's output may differ between machines.
    if TARGET.exists() and stored_descriptors(TARGET.read_text()) == descriptors:
        return 0
    if check:
        print_stderr(f"{TARGET.relative_to(ROOT)} is outdated: run `make etcd-messages`")
        return 1
    packed = base64.b64encode(zlib.compress(descriptors, 9)).decode()
    lines = [packed[start : start + LINE_LENGTH] for start in range(0, len(packed), LINE_LENGTH)]
    TARGET.write_text(MODULE_HEADER + "\n".join(lines) + '\n"""\n')
    return 0


def compile_protos() -> bytes:
    with tempfile.TemporaryDirectory() as folder:
        target = Path(folder) / "descriptors"
        files = sorted(path.name for path in FOLDER.glob("*.proto"))
        options = [f"--proto_path={FOLDER}", f"--descriptor_set_out={target}", "--include_imports"]
        if protoc.main(["protoc", *options, *files]) != 0:
            raise SystemExit(1)
        return target.read_bytes()


def stored_descriptors(source: str) -> bytes:
    """Return the descriptors packed into the generated module's `source`, or b"" if it has none."""
    match = re.search(r'_PACKED = """(.*?)"""', source, re.DOTALL)
    return zlib.decompress(base64.b64decode(match[1])) if match else b""


if __name__ == "__main__":
    sys.exit(main())
