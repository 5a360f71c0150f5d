"""advice.yaml agrees with the findings, reasons and events of the source."""

import re

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.status.advice import read_advice
from etcdmesos.cluster.status.entry import HistoryKind
from etcdmesos.cluster.status.findings import FindingKind

ADVICE = read_advice()


def test_every_finding_and_event_is_explained():
    findings = [name for finding in ADVICE.findings for name in finding.names]
    assert sorted(findings) == sorted(kind.value for kind in FindingKind)
    assert sorted(ADVICE.events) == sorted(kind.value for kind in HistoryKind)


def test_advice_names_only_existing_reasons_and_each_only_once():
    names = [*ADVICE.reasons, *(name for finding in ADVICE.findings for name in finding.reasons)]
    assert sorted(names) == sorted({*names} & {str(code) for code in Code})


def test_each_placeholder_in_the_advice_maps_to_one_existing_message_field():
    details = {f"{code}.{key}" for code in Code for key in re.findall(r"\{(\w+)", code.value)}
    keys = {detail.partition(".")[2] for detail in details}
    assert ADVICE.placeholders.keys() <= details | keys
    key_by_label = {key: key for key in keys}
    for name, label in ADVICE.placeholders.items():
        key = name.rpartition(".")[2]
        assert key_by_label.setdefault(label, key) == key
