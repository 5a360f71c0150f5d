"""The Marathon app definition in docs/guide/production.md is valid."""

import json
import re

from etcdmesos.cli import scheduler_flags
from tests.docs.manual_pages import ROOT

FIELDS = {
    "cmd": str,
    "constraints": list,
    "cpus": float,
    "env": dict,
    "healthChecks": list,
    "id": str,
    "instances": int,
    "mem": int,
    "portDefinitions": list,
    "upgradeStrategy": dict,
    "user": str,
}
"""Marathon refuses an app that has a field which it does not know, or one of another type."""


def test_the_guides_marathon_app_has_only_valid_fields_and_types():
    """FIELDS has the Marathon fields that the guide's JSON should use, and their types."""
    app = _app()
    assert {name: type(value) for name, value in app.items()} == FIELDS
    # Environment values must be strings.
    assert {type(value) for value in app["env"].values()} == {str}


def test_the_guides_marathon_app_sets_only_existing_scheduler_flags_and_variables():
    """Marathon chooses the ports, and its shell substitutes them into the command."""
    app = _app()
    command = app["cmd"].split()
    assert command[:2] == ["exec", "/opt/etcd-mesos/bin/etcd-mesos-scheduler"]
    ports = len(app["portDefinitions"])
    assert re.findall(r"\$PORT(\d)", app["cmd"]) == [str(number) for number in range(ports)]
    known = {flag.variable for flag in scheduler_flags.FLAGS}
    assert app["env"].keys() - known == set()
    names = {flag.name for flag in scheduler_flags.FLAGS}
    assert {argument.lstrip("-").partition("=")[0] for argument in command[2:]} - names == set()


def _app():
    page = (ROOT / "docs" / "guide/production.md").read_text()
    (block,) = re.findall(r"^    \{\n(?:     .*\n)+    \}$", page, re.MULTILINE)
    return json.loads(block)
