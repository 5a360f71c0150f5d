"""Offers as the master sends them."""

import math
from typing import Any

import pytest

from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import PortRange


def offer_json(**changes: Any) -> dict[str, Any]:
    defaults: dict[str, Any] = {
        "id": {"value": "o-1"},
        "agent_id": {"value": "S0"},
        "framework_id": {"value": "fw"},
        "hostname": "node1",
        "url": {"address": {"hostname": "node1", "ip": "10.0.0.1", "port": 5051}},
        "resources": [
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 4.0}},
            {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 1, "end": 9}]}},
        ],
        "attributes": [
            {"name": "rack", "type": "TEXT", "text": {"value": "r1"}},
            {"name": "level", "type": "SCALAR", "scalar": {"value": 3.0}},
            {
                "name": "span",
                "type": "RANGES",
                "ranges": {"range": [{"begin": 1, "end": 2}, {"begin": 5, "end": 9}]},
            },
            {"name": "kinds", "type": "SET", "set": {"item": ["a", "b"]}},
        ],
        "domain": {"fault_domain": {"region": {"name": "eu"}, "zone": {"name": "eu-1"}}},
    }
    return {**defaults, **changes}


def test_an_offers_ids_address_resources_attributes_and_domain_are_parsed() -> None:
    """`offer_json()` has a text, a scalar, a ranges and a set attribute, which all become text.

    The address is the IP address in the offer's URL.
    """
    offer = Offer.from_json(offer_json())
    assert (offer.id, offer.agent_id, offer.hostname) == ("o-1", "S0", "node1")
    assert offer.address == "10.0.0.1"
    assert offer.attributes == {"rack": "r1", "level": "3", "span": "[1-2,5-9]", "kinds": "{a,b}"}
    assert (offer.region, offer.zone) == ("eu", "eu-1")
    assert offer.resources[1].ranges == (PortRange(1, 9),)


def test_the_address_falls_back_to_the_hostname() -> None:
    """An offer need not have a URL, attributes or a domain.

    Its hostname is "node1", which is also used if the URL has no IP address.
    """
    bare = {k: v for k, v in offer_json().items() if k not in ("url", "attributes", "domain")}
    offer = Offer.from_json(bare)
    assert (offer.address, offer.attributes, offer.region) == ("node1", {}, "")
    assert (
        Offer.from_json(offer_json(url={"address": {"hostname": "x", "port": 1}})).address
        == "node1"
    )


def test_an_offers_maintenance_window_is_parsed() -> None:
    """A window without a duration never ends."""
    start = {"nanoseconds": 1797537477047174144}
    window = {"start": start, "duration": {"nanoseconds": 3600000000000}}
    maintenance = Offer.from_json(offer_json(unavailability=window)).unavailability
    assert maintenance is not None
    assert (round(maintenance.start, 3), maintenance.end - maintenance.start) == (
        1797537477.047,
        3600,
    )
    endless = Offer.from_json(offer_json(unavailability={"start": start})).unavailability
    assert endless is not None
    assert endless.end == math.inf
    assert Offer.from_json(offer_json()).unavailability is None


@pytest.mark.parametrize("missing", ["id", "agent_id", "hostname"])
def test_an_offer_without_id_agent_or_hostname_is_rejected(missing: str) -> None:
    with pytest.raises(KeyError):
        Offer.from_json({k: v for k, v in offer_json().items() if k != missing})
