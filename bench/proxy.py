"""Measures the throughput and latency of clients that use the proxy.

    python bench/proxy.py [-only NAME] [-front tcp] [-size 3] [-runs 3] ETCD [ETCD ...]

NAME is throughput or kubernetes.  `head bench/proxy_NAME.py` shows the method.
"""

import argparse
import importlib
import sys

import stand

PARTS = ("throughput", "kubernetes")


def main() -> None:
    """Measure and print tables.  The exit status is 1 if a measurement does not finish."""
    parser = argparse.ArgumentParser(add_help=False)
    parser.add_argument("-front", default="tcp")
    parser.add_argument("-only", choices=PARTS, action="append")
    options, rest = parser.parse_known_args()
    sys.path.insert(0, str(stand.PROJECT))  # some parts use the tests' servers
    for part in options.only or PARTS:
        importlib.import_module(f"proxy_{part}").report(options.front, rest)


if __name__ == "__main__":
    main()
