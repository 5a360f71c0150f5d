"""Revisions that wait for the TTLs of their leases."""

import queue
import threading

from etcdmesos.adapters.etcd.watch_queue import WatchQueue
from etcdmesos.backups.changes import Revision
from tests.waiting import LIMIT

LEASED, PLAIN = Revision(2, 1.0, (), ((7, 0),)), Revision(3, 1.0, ())


def slow_leader():
    taken, answer = queue.SimpleQueue(), threading.Event()

    def ask(leases):
        answer.wait(LIMIT)
        return dict.fromkeys(leases, 30)

    held = WatchQueue(lambda some: [taken.put(one) for one in some], lambda _: 0, ask)
    held.add([LEASED])
    held.add([PLAIN])
    assert taken.empty()
    return held, taken, answer


def test_they_keep_their_order_and_get_the_ttl():
    held, taken, answer = slow_leader()
    answer.set()
    assert taken.get(timeout=LIMIT) == LEASED._replace(leases=((7, 30),))
    assert taken.get(timeout=LIMIT) == PLAIN
    held.finish()


def test_none_is_lost_if_the_leader_never_answers():
    held, taken, answer = slow_leader()
    held.finish()
    assert [taken.get_nowait(), taken.get_nowait()] == [LEASED, PLAIN]
    answer.set()
    held.add([Revision(4, 1.0, ())])
    assert taken.empty()
