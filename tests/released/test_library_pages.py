"""Programs that follow the release's manual run on today's code.

The examples of client.md need a scheduler, so tests/client runs them.
"""

import importlib
import os
import re
import subprocess
import sys

import pytest

from etcdmesos.cli.ctl.manual import section
from tests.support.pages import DOCS, blocks, public_names, released_text

EXAMPLES = (
    *("embedded_scheduler.py", "lock_election.py", "sqlite_store.py"),
    *("canary/canary.py", "canary/canary.yaml", "canary/deploy.py", "canary/test_canary.py"),
)
MY_ADAPTERS = """
from sqlite_store import SqliteStore as MyStore
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget as MyTarget
"""
TEST_PROGRAMS = """
import deploy, embedded_scheduler, embedding, steps

def test_the_scheduler_accepts_the_config_and_the_adapter():
    assert embedding.Scheduler(embedding.config, etcd=embedding.AuditedEtcd).admin_url == ""
"""
CONFTEST = """
from hypothesis import settings

settings.register_profile("short", max_examples=10, deadline=None, derandomize=True)
settings.load_profile("short")
"""


def files_of_a_reader():
    """Return the text of each file that a reader of the pages would have, by its name."""
    chart, controller, *rest = blocks("library/statemachine.md", released=True)
    (tests,) = (block for block in rest if "from failover" in block)
    steps = [block for block in rest if block != tests and "__main__" not in block]
    (production,) = (block for block in rest if "__main__" in block)
    scheduler, adapter = blocks("library/embedding.md", released=True)
    return {
        **{name.removeprefix("canary/"): released_text(f"examples/{name}") for name in EXAMPLES},
        "failover.yaml": chart,
        "failover.py": controller + production,
        "steps.py": "\n".join([controller, *steps]),
        "embedding.py": scheduler.partition("with ")[0] + adapter,
        "my_adapters.py": MY_ADAPTERS,
        "conftest.py": CONFTEST,
        "test_programs.py": TEST_PROGRAMS,
        "test_failover.py": tests,
        "test_adapters.py": "\n".join(blocks("library/adapters.md", released=True)),
        "test_simulation.py": "\n".join(blocks("library/simulation.md", released=True)),
        # This is the changelog's step for a survival report without ZooKeeper.
        "test_survival.py": "\n".join(blocks("guide/survival.md", released=True)).replace(
            "mesos1:5050", "zk://zk1/mesos"
        ),
    }


SEARCHES = "every_order or test_simulation or test_survival"


@pytest.mark.parametrize(
    "selection",
    [
        pytest.param(f"not ({SEARCHES})", id="quick"),
        pytest.param(SEARCHES, id="searches", marks=pytest.mark.slow),
    ],
)
def test_the_released_examples_run_and_pass_their_own_tests(selection, tmp_path):
    """Both cases import every file, which runs the assertions outside the tests."""
    for name, text in files_of_a_reader().items():
        (tmp_path / name).write_text(text)
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "no:schemathesis", "--tb=short", "-k", selection],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(DOCS.parent)},
        capture_output=True,
        text=True,
    )
    assert result.returncode == 0, result.stdout + result.stderr


def test_every_released_name_exists():
    names = public_names(released_text("docs/library/names.md"))
    discovery = re.findall(r"\bdiscovery\.(?!md)(\w+)", released_text("docs/library/discovery.md"))
    for module, name in names | {("etcdmesos.discovery", name) for name in discovery}:
        assert hasattr(importlib.import_module(module), name), f"{module}.{name}"


def test_the_links_in_the_released_alerts_lead_to_a_section():
    links = set(re.findall(r"docs/[\w/]+\.md#[\w-]+", released_text("docs/alerts.yaml")))
    assert len(links) > 10
    assert [link for link in links if not section(link)] == []
