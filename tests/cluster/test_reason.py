"""The wording of reasons: one text for each code."""

import json

import pytest

from etcdmesos.cluster.reason import Code, Reason, join_reasons


@pytest.mark.parametrize(
    ("reason", "text"),
    [
        (Reason(Code.ALL_MEMBERS_HEALTHY, size=3), "all 3 members are healthy"),
        (Reason(Code.ALL_MEMBERS_HEALTHY, size=1), "the only member is healthy"),
        (Reason(Code.WAITING_FOR_MASTER, said=""), "waiting for the Mesos master"),
        (
            Reason(Code.WAITING_FOR_MASTER, said="[refused]"),
            "waiting for the Mesos master: [refused]",
        ),
        (
            Reason(Code.WAITING_FOR_HOLD, members=("a", "b")),
            "waiting for a, b to confirm that etcd is stopped",
        ),
        (
            Reason(Code.RESTORE_BACKOFF, left=12.6, attempt=2),
            "retrying the restore in 13 s (attempt 2)",
        ),
        (
            Reason(Code.PREVIOUS_ATTEMPT_FAILED, because=(Reason(Code.ALL_MEMBERS_DIED),)),
            "the previous attempt failed: all members died, and none was seen serving",
        ),
    ],
)
def test_a_status_message_is_rendered_from_the_template_for_its_reason_code(reason, text):
    """Details are filled in, empty optional parts are omitted, and quoted text is not parsed."""
    assert str(reason) == text


def test_several_status_messages_are_joined_into_one_line():
    waiting = Reason(Code.WAITING_FOR_MASTER, said="line one\n  line two")
    reasons = [waiting, Reason(Code.WAITING_FOR_STABLE_LEADER)]
    expected = "waiting for the Mesos master: line one line two; waiting for a stable leader"
    assert join_reasons(reasons) == expected


def test_a_status_message_shows_unknown_for_a_placeholder_without_a_value():
    assert str(Reason(Code.QUORUM_LOST)).endswith("unable to write since unknown")


def test_nested_reasons_serialize_to_json():
    because = (Reason(Code.START_TIMEOUT, started=1, size=3, seconds=60.0),)
    serialized = Reason(Code.PREVIOUS_ATTEMPT_FAILED, because=because).to_json()
    assert json.loads(json.dumps(serialized))["about"]["because"][0]["about"]["started"] == 1
