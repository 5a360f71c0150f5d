"""Tests of master addresses and of the framework's description."""

import pytest

from etcdmesos.adapters.mesos.framework import FrameworkDescription
from etcdmesos.adapters.mesos.http import MasterAddress
from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.errors import BadUsage


@pytest.mark.parametrize(
    "text",
    [
        "",
        "host:",
        "host:0",
        "host:65536",
        "host:port",
        "a b",
        "-host:5050",
        "http://host:5050/path",
        "https://host:5050/path",
        "zk://host:2181/mesos",
        "host:5050/path",
        "::1:5050",
        "host:5050\nX",
        "h" * 64,
        "a..b",
        ":5050",
        "user@host:5050",
        "host:\u0665\u0660",
    ],
)
def test_a_malformed_address_is_refused_in_one_line(text: str) -> None:
    """On BadUsage a daemon prints the message and exits with status 2."""
    with pytest.raises(BadUsage) as caught:
        FixedMaster(text)
    assert "\n" not in str(caught.value)


def test_the_masters_port_defaults_to_5050() -> None:
    """Mesos masters listen on 5050."""
    assert FixedMaster("master.example").leader_address() == "master.example:5050"
    assert FixedMaster("10.0.0.1:5051").leader_address() == "10.0.0.1:5051"
    assert FixedMaster("[fd00::1]").leader_address() == "[fd00::1]:5050"
    assert FixedMaster("https://master.example/").leader_address() == "https://master.example:5050"


@pytest.mark.parametrize(
    "location", ["//other:5050", "//other:5050/api", "https://other:5050", "http://other:5050"]
)
def test_a_redirect_never_downgrades_https_to_http(location: str) -> None:
    """A downgrade would send the secret in clear text."""
    assert str(MasterAddress.parse("https://a").redirect_target(location)) == "https://other:5050"


@pytest.mark.parametrize("seconds", [-1.0, float("nan"), float("inf")])
def test_a_negative_or_non_finite_failover_timeout_is_rejected(seconds: float) -> None:
    with pytest.raises(BadUsage):
        FrameworkDescription(name="f", user="root", failover_timeout_seconds=seconds)


@pytest.mark.parametrize("aware", [False, True])
def test_the_region_aware_capability_is_sent_only_if_configured(aware: bool) -> None:
    """Without REGION_AWARE the master offers no agent of another region than its own."""
    framework = FrameworkDescription(
        name="f", user="root", failover_timeout_seconds=1.0, region_aware=aware
    )
    capabilities = {capability["type"] for capability in framework.to_json("")["capabilities"]}
    assert ("REGION_AWARE" in capabilities) is aware
