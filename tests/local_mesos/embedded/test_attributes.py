"""Agents' attributes and fault domains: from the flags to offers, /state and /slaves."""

import http.client
import json
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.local_mesos.embedded import EmbeddedMesos, running
from etcdmesos.local_mesos.options import (
    Options,
    parse_attributes,
    render_attributes,
    short_attributes,
)
from etcdmesos.mesos.offers import Offer
from tests.local_mesos.embedded.scheduler import RawScheduler

EU_1 = {"fault_domain": {"region": {"name": "eu"}, "zone": {"name": "eu-1"}}}


def test_the_type_of_an_attribute_is_inferred_from_its_syntax() -> None:
    """/state shows scalars as numbers, and all other types as text."""
    parsed = parse_attributes("rack:r1;level:2.5;ports:[1-2, 5-9];os:{a, b};odd:1-2")
    rendered = render_attributes(parsed)
    assert [attribute["type"] for attribute in rendered] == [
        "TEXT",
        "SCALAR",
        "RANGES",
        "SET",
        "TEXT",
    ]
    assert short_attributes(rendered) == {
        "rack": "r1",
        "level": 2.5,
        "ports": "[1-2, 5-9]",
        "os": "{a, b}",
        "odd": "1-2",
    }
    offer = Offer.from_json(
        {
            "id": {"value": "o"},
            "agent_id": {"value": "a"},
            "hostname": "h",
            "attributes": rendered,
        }
    )
    assert offer.attributes == {
        "rack": "r1",
        "level": "2.5",
        "ports": "[1-2,5-9]",
        "os": "{a,b}",
        "odd": "1-2",
    }


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"attributes": ["rack"]}, "attribute 'rack' must be name:value"),
        ({"attributes": [":r"]}, "attribute ':r' must be name:value"),
        ({"attributes": ["a:1;b:"]}, "attribute 'b:' must be name:value"),
        ({"domains": ["eu"]}, "domain 'eu' must be region/zone"),
        ({"domains": ["eu/1", "/1"]}, "domain '/1' must be region/zone"),
    ],
)
def test_malformed_attributes_and_domains_are_refused(
    options: dict[str, Any], message: str
) -> None:
    with pytest.raises(ValueError, match=message):
        Options(**options)


def get_from_master(mesos: EmbeddedMesos, path: str) -> Any:
    connection = http.client.HTTPConnection(mesos.master, timeout=60)
    connection.request("GET", path)
    answer = json.load(connection.getresponse())
    connection.close()
    return answer


def offers_by_host(mesos: EmbeddedMesos, agents: int, *capabilities: str) -> dict[str, Offer]:
    """Return the offers that a framework with these capabilities receives, by host."""
    by_host: dict[str, Offer] = {}
    wanted = [{"type": name} for name in capabilities]
    with RawScheduler(mesos.master, capabilities=wanted, roles=None, role="*") as scheduler:
        while len(by_host) < agents:
            offer = Offer.from_json(scheduler.wait_for_unused_offer())
            by_host[offer.hostname] = offer
        # All offers of one allocation arrive together, so there is no need to wait for more.
        for event in [received for received in scheduler.events if received["type"] == "OFFERS"]:
            for data in event["offers"]["offers"]:
                by_host[data["hostname"]] = Offer.from_json(data)
    return by_host


def test_offers_and_endpoints_show_attributes_and_domains(tmp_path: Path) -> None:
    """Repeated options are assigned to agents round-robin.

    %n is the agent's number.  The master has the first domain, EU_1.
    """
    with running(
        tmp_path,
        master_port=0,
        agent_port=0,
        agents=3,
        attributes=["rack:r1;node:n%n", "level:7"],
        domains=["eu/eu-1", "eu/eu-2"],
    ) as mesos:
        offers = offers_by_host(mesos, 3)
        assert [(o.region, o.zone, dict(o.attributes)) for _, o in sorted(offers.items())] == [
            ("eu", "eu-1", {"rack": "r1", "node": "n1"}),
            ("eu", "eu-2", {"level": "7"}),
            ("eu", "eu-1", {"rack": "r1", "node": "n3"}),
        ]
        state = get_from_master(mesos, "/state")
        assert state["domain"] == EU_1
        for agents in (state["slaves"], get_from_master(mesos, "/slaves")["slaves"]):
            first = next(agent for agent in agents if agent["hostname"] == "127.0.0.11")
            second = next(agent for agent in agents if agent["hostname"] == "127.0.0.12")
            assert first["domain"] == EU_1
            assert first["attributes"] == {"rack": "r1", "node": "n1"}
            assert second["attributes"] == {"level": 7.0}


def test_remote_regions_are_offered_only_to_region_aware_frameworks(tmp_path: Path) -> None:
    """The master has the first domain, so the second agent (127.0.0.12) is in a remote region.

    `offers_by_host` waits for that number of offers, with the given capabilities.
    """
    with running(
        tmp_path, master_port=0, agent_port=0, agents=2, domains=["eu/1", "us/1"]
    ) as mesos:
        assert set(offers_by_host(mesos, 1)) == {"127.0.0.11"}
        assert set(offers_by_host(mesos, 2, "REGION_AWARE")) == {"127.0.0.11", "127.0.0.12"}
