"""The texts that released programs send and read.  The literals here must never change."""

from etcdmesos.cluster.state.contender import Contender
from etcdmesos.etcd.errors import is_damage_error
from etcdmesos.protocol.fixed_texts import leader_admin_address


def test_a_damaged_log_that_a_released_executor_reports_counts_as_damage() -> None:
    assert is_damage_error("etcd could not be started: the member's log is damaged: 0.wal is empty")


def test_the_holder_keeps_its_released_form() -> None:
    holder = "node-2, process 7, admin [::1]:23400"
    assert str(Contender(host="node-2", pid=7, admin="[::1]:23400")) == holder
    assert leader_admin_address(holder) == "[::1]:23400"
    assert leader_admin_address(None) == ""
