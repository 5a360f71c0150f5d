"""`make test-hosts` runs every command on the pages with procedures, or the page says why not."""

import re

import pytest

from etcdmesos.cli.ctl import manual as terminal
from tests.docs.manual_pages import ROOT
from tests.hosts import manual

PAGES = (
    *("guide/production.md", "guide/operating.md", "guide/security.md", "guide/backups.md"),
    *("guide/restoring.md", "guide/runbooks.md", "reference/upgrading.md"),
)
STORIES = "".join(path.read_text() for path in (ROOT / "tests/hosts").glob("*.py"))
FOLLOWED = set(re.findall(r'"(\w+/\w+\.md#[\w-]+)"', STORIES))
"""The sections that the stories name.  `follow` and `following` run all steps of a section."""
STEPS = {step for link in FOLLOWED for step in manual.steps(link)}


@pytest.mark.parametrize("page", PAGES)
def test_every_block_of_commands_is_run_or_marked_with_a_reason(page):
    """The block under the title runs before each of the page's procedures."""
    _title, *links = manual.sections(page)
    assert {step for link in links for step in manual.steps(link)} - STEPS == set()


@pytest.mark.parametrize("link", sorted({*FOLLOWED, *(step.section for step in STEPS)}))
def test_a_numbered_step_has_its_commands_in_a_block_and_says_where_they_run(link):
    """Nothing would run a command inside a sentence."""
    items = re.findall(r"(?m)^\d+\. .*\n(?:\n* {3}.*\n)*", manual.section(link))
    for item in items:
        assert not re.search(r"`(etcd-mesos-\w+|etcd[cu]tl|systemctl|chown|rsync|curl) ", item)
        for block in re.findall(r"\n\n {4,}(.*)", item):
            assert block.startswith("# As root on ")


def test_no_step_hides_a_failure_from_the_bed():
    """`set -e` ignores a command that fails before && or ||."""
    assert [step for step in STEPS if re.search(r"&&|\|\|", step.commands)] == []


def test_a_procedure_includes_the_steps_that_it_links_to_and_no_output():
    steps = manual.steps("guide/restoring.md#a-planned-move")
    assert steps[1] == manual.Step(
        "guide/restoring.md#a-planned-move",
        "etcd-mesos-ctl close\n",
        "one scheduler machine at east",
    )
    assert steps[2].section == "guide/production.md#install"


def test_explain_does_not_print_the_marks():
    link = "guide/runbooks.md#etcdcorrupt"
    assert "<!-- not run: " in manual.section(link)
    assert "not run" not in "".join(terminal.section(link))
