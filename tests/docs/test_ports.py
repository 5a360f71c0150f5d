"""The manual's table of ports can be turned into the firewalls of `make test-hosts`."""

import pytest

from etcdmesos.cli.flags import default_text
from tests.docs.program_flags import FLAGS
from tests.hosts import manual
from tests.hosts.layout import Role
from tests.hosts.ports import Rule, documented_rules


def test_the_table_gives_rules_with_the_schedulers_default_ports():
    defaults = {flag.name: default_text(flag) for flag in FLAGS["scheduler"]}
    rules = documented_rules()
    assert Rule(Role.SCHEDULER, Role.SCHEDULER, defaults["admin-port"]) in rules
    assert Rule(Role.AGENT, Role.SCHEDULER, defaults["artifact-port"]) in rules
    assert Rule(Role.SCHEDULER, Role.AGENT, "5051") in rules
    assert Rule(Role.PROXY, Role.AGENT, "31000-32000") in rules


def test_a_row_with_a_condition_opens_no_port():
    assert (Role.AGENT, Role.STORE) not in {
        (rule.source, rule.target) for rule in documented_rules()
    }


@pytest.mark.parametrize("cell", [{"from": "Everybody"}, {"to": "etcd"}, {"port": "80 or 443"}])
def test_an_unclear_row_is_rejected(monkeypatch, cell):
    row = {"from": "Proxies", "to": "Masters", "port": "5050"} | cell
    monkeypatch.setattr(manual, "table", lambda _link: [row])
    with pytest.raises(ValueError):
        documented_rules()
