"""`etcd-mesos-ctl explain`, for a term and for the cluster's current state."""

import re

import pytest

from etcdmesos.cli import ctl
from etcdmesos.cli.ctl.explain import names, section
from etcdmesos.errors import BadUsage
from tests.adapters.admin.alert_rules import ALERT_RULES
from tests.cli.ctl.read_only_admin import ONE_DEAD, ctl_output


def explain(capsys, term):
    ctl.run(["-admin=127.0.0.1:1", "explain", term], {})
    return capsys.readouterr().out


@pytest.mark.parametrize(
    ("term", "expected"),
    [
        ("degraded", "degraded (phase): A member is missing"),
        ("NOSPACE", "to do: Run etcd-mesos-ctl defrag; see the quota (explain reference/etcd.md#"),
        ("no-survivor", "declare them dead (explain guide/runbooks.md#members-that-mesos"),
        (
            "all-members-gone",
            "    3. Restore the newest backup (explain guide/restoring.md#restore-a-lost",
        ),
        ("task_updated", "task_updated (event): "),
        ("member_dead", "member_dead (reason): MEMBER is dead (STATE: DETAIL)"),
        ("disk_slow", "what to do: Find what else uses that disk"),
        ("outsiders_option", "OPTION=EXTERNAL_VALUE, but new members would use CONFIGURED_VALUE"),
        ("voter", "voter (state of a member): The member is a voter in the cluster."),
        ("epoch", "epoch (in the status): How many times a scheduler has taken over the cluster"),
    ],
)
def test_each_kind_of_term_is_explained_without_a_scheduler(capsys, term, expected):
    assert expected in explain(capsys, term)


def test_a_term_with_two_meanings_shows_both(capsys):
    assert [line.split(":")[0] for line in explain(capsys, "backup").splitlines()] == [
        "backup (finding)",
        "  what to do",
        "backup (event)",
    ]


def test_explain_upgrade_leads_to_both_procedures(capsys):
    text = explain(capsys, "upgrade")
    assert "reference/etcd.md#upgrade-etcd" in text
    assert "reference/upgrading.md" in text


def test_a_misspelt_term_gets_a_suggestion():
    with pytest.raises(BadUsage, match=r"'nospaec' is not a term of .*: did you mean nospace .*\?"):
        ctl.run(["explain", "nospaec"], {})


@pytest.mark.parametrize("rule", ALERT_RULES, ids=lambda rule: rule["alert"])
def test_explain_prints_the_runbook_of_a_named_alert(capsys, rule):
    name = rule["alert"]
    text = explain(capsys, name)
    assert text == explain(capsys, name.lower()) == explain(capsys, name.upper())
    first, *steps = text.splitlines()
    assert first.startswith(f"{name} (alert): ")
    assert rule["annotations"]["summary"].partition(": ")[2] in first
    assert "{{" not in first
    assert steps
    assert steps == [f"    {line}" for line in section(f"guide/runbooks.md#{name.lower()}")]


@pytest.mark.parametrize("term", ["EtcdQuorumLoss", "etcd-quorum-lost", "QuorumLost"])
def test_a_misspelt_alert_gets_a_suggestion(capsys, term):
    with pytest.raises(BadUsage, match=r"did you mean .*EtcdQuorumLost"):
        explain(capsys, term)


def test_without_a_term_the_current_phase_and_wait_reasons_are_explained(capsys):
    """In ONE_DEAD, the task of etcd-2 has failed with the message "gone"."""
    lines = ctl_output(capsys, ONE_DEAD, "explain").splitlines()
    assert lines[0].startswith("c: at risk since ")
    assert lines[3].startswith("reconfiguring (phase): ")
    index = lines.index("member_dead (reason): etcd-2 is dead (TASK_FAILED: gone)")
    assert lines[index + 1].startswith("  what to do: If the other members have quorum")


QUORUM_LOST = """\
given healthy
etcd etcd-1 leader=none progress=lost
unreachable etcd-2 etcd-3
tick 20"""


def test_explain_prints_advice_that_two_problems_share_only_once(capsys):
    """After quorum is lost, two reasons refer to the same runbook."""
    none_serves = QUORUM_LOST.replace("etcd-2 ", "") + "\nfailed etcd-2"
    text = ctl_output(capsys, none_serves, "explain")
    assert re.search(
        r"^quorum_lost .*\nnot_serving .*\n    What to do: Find out", text, re.MULTILINE
    )
    assert text.count("reseed -dry-run") == 1


def test_every_referenced_section_of_the_manual_can_be_printed(capsys):
    """The operator's machine may have no browser.

    Explanations refer to the manual as "(explain PAGE#SECTION)", and `section` returns that text.
    """
    ctl.run(["explain", "reference/etcd.md#the-quota"], {})
    text = capsys.readouterr().out
    assert text.startswith("When the database reaches its quota, etcd rejects all writes.")
    assert "\n    etcd-mesos-ctl defrag\n" in text
    references = {
        address
        for term in names()
        for address in re.findall(r"\(explain (\S+)\)", explain(capsys, term))
    }
    assert len(references) > 10
    assert all(section(address) for address in references)
    with pytest.raises(BadUsage, match="is not in the manual"):
        explain(capsys, "reference/etcd.md#the-quote")


def test_explain_keeps_the_line_breaks_of_code_blocks_in_the_manual(capsys):
    text = explain(capsys, "docs/guide/applications.md#patroni")
    assert text.startswith("    etcd3:\n      host: 127.0.0.1:2379\n")


def test_explain_prints_a_link_to_a_non_markdown_file_as_a_path(capsys):
    assert "alerts.yaml (docs/alerts.yaml)" in explain(capsys, "guide/monitoring.md#alerts")
