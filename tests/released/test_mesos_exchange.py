"""A request to a Mesos master, as a program written for the release makes it."""

import pytest

from tests.adapters.etcd.peers import answering, peer

pytestmark = pytest.mark.filterwarnings("ignore:etcdmesos.adapters:DeprecationWarning")


def test_the_old_exchange_class_still_returns_responses_and_raises_its_old_errors():
    from etcdmesos.adapters.mesos.http import AnswerLost, Exchange, MasterAddress, NotSent, Request

    def run(url, sink=None, most=100):
        address = MasterAddress.parse(url.removeprefix("http://"))
        exchange = Exchange(address, seconds=60.0, body_bytes_max=most)
        return exchange.run(Request(method="GET", path="/state", headers={}), sink)

    pieces = []
    with peer(answering(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nbody")) as url:
        answer = run(url)
        assert (answer.status, answer.text, answer.complete) == (200, "body", True)
        answer = run(url, pieces.append)  # the body goes to the sink instead
        assert (b"".join(pieces), answer.body, answer.received) == (b"body", b"", 4)
        answer = run(url, most=3)
        assert not answer.complete
    with peer(answering(b"")) as url, pytest.raises(AnswerLost):  # closes without a response
        run(url)
    with pytest.raises(NotSent):  # the server is gone now
        run(url)
