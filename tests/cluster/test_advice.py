"""advice.yaml agrees with the findings, reasons and events of the source."""

import re

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.status.advice import read_advice
from etcdmesos.cluster.status.entry import HistoryKind
from etcdmesos.cluster.status.findings import FindingKind

ADVICE = read_advice()


def test_the_advice_file_explains_every_kind_of_status_warning_and_event():
    findings = [name for finding in ADVICE.findings for name in finding.names]
    assert sorted(findings) == sorted(kind.value for kind in FindingKind)
    assert sorted(ADVICE.events) == sorted(kind.value for kind in HistoryKind)


def test_the_advice_file_has_no_unknown_or_duplicate_reason_codes():
    names = [*ADVICE.reasons, *(name for finding in ADVICE.findings for name in finding.reasons)]
    assert sorted(names) == sorted({*names} & {str(code) for code in Code})


def test_each_placeholder_in_the_advice_maps_to_one_existing_message_field():
    """A placeholder's name is `code.key` or `key`, for a `{key}` in a reason's message template.

    Its label must not also stand for a different key.
    """
    details = {f"{code}.{key}" for code in Code for key in re.findall(r"\{(\w+)", code.value)}
    keys = {detail.partition(".")[2] for detail in details}
    assert ADVICE.placeholders.keys() <= details | keys
    key_by_label = {key: key for key in keys}
    for name, label in ADVICE.placeholders.items():
        key = name.rpartition(".")[2]
        assert key_by_label.setdefault(label, key) == key
