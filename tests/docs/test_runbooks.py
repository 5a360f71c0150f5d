"""Every alert leads to a complete runbook."""

import re
import subprocess

import pytest

from etcdmesos.cli.ctl import manual
from tests.docs.documented_alerts import ALERTS, rules
from tests.docs.manual_pages import ROOT

PAGE = "guide/runbooks.md"
PARTS = ["Impact", "Automatic response", "What to do", "Resolved when"]
RUNBOOKS = (ROOT / "docs" / PAGE).read_text()


@pytest.mark.parametrize("rule", rules(), ids=lambda rule: rule["alert"])
def test_each_alert_links_to_a_runbook_that_has_all_required_sections(rule):
    """A runbook's paragraphs begin with the labels in PARTS, such as "Impact:", in that order."""
    name, annotations = rule["alert"], rule["annotations"]
    address = f"{PAGE}#{name.lower()}"
    assert annotations["runbook_url"] == f"docs/{address}"
    assert f"`etcd-mesos-ctl explain {name}`" in annotations["action"]
    labels = [paragraph.partition(":")[0] for paragraph in manual.section(address)]
    assert [label for label in labels if label in PARTS] == PARTS


def test_every_runbook_has_an_alert():
    headings = re.findall(r"^#+ (Etcd\w+)$", RUNBOOKS, re.MULTILINE)
    renamed = {"EtcdProtectionWeakened"}  # the released rules link to it
    assert sorted(headings) == sorted({rule["alert"] for rule in rules()} | renamed)


def test_the_sed_command_in_the_alerts_file_makes_every_runbook_link_absolute():
    (script,) = re.findall(r"^# +sed '(.*)'", ALERTS, re.MULTILINE)
    for rule in rules(subprocess.check_output(["sed", script], input=ALERTS, text=True)):
        assert re.fullmatch(rf"https://\S+/docs/{PAGE}#\w+", rule["annotations"]["runbook_url"])
