"""How an external member is read from etcd's member list."""

import pytest
from attrs import evolve

from etcdmesos.cluster.migration.members import new_external_member, updated_from_member_list
from etcdmesos.cluster.steps.member_steps import advance_member
from tests.cluster.stage_moving import external_member_entry


@pytest.mark.parametrize(
    ("peer", "clients", "expected_url"),
    [
        ("http://x:2380", ("http://x:2379",), "http://x:2379"),
        ("http://x:2380", ("http://localhost:2379", "http://y:2379"), "http://y:2379"),
        ("https://[fd00::1]:2380", ("http://localhost:2379",), "http://[fd00::1]:2379"),
        ("http://127.0.0.1:2380", ("http://localhost:2379",), "http://localhost:2379"),
    ],
)
def test_an_external_member_is_contacted_at_a_reachable_client_url(
    peer: str, clients: tuple[str, ...], expected_url: str
) -> None:
    """etcd's default client URL, http://localhost:2379, works only on its own machine."""
    entry = evolve(external_member_entry("x"), peer_urls=(peer,), client_urls=clients)
    member = updated_from_member_list(
        advance_member(new_external_member("x", (peer,), 1), "launched"), entry
    )
    assert member.client_url == expected_url
