"""Code that exists only for programs written for an earlier release.

They reach it through the aliases in `released_names.NAMES`.  Nothing else may import it.
"""

import contextlib
from collections.abc import Callable, Iterable, Mapping

from attrs import field, frozen

from etcdmesos.adapters.http import client as http_client
from etcdmesos.adapters.mesos.http import MasterAddress, translate_request_errors
from etcdmesos.cluster.placement.places import shortages_by_agent
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.offers import Offer

# Public names of the first release.  The dashboard no longer uses them.
RELOAD_SECONDS = 2
GREEN = "#2a7d2a"
COLUMNS = {
    "name": "member",
    "hostname": "host",
    "role": "role",
    "step": "step",
    "serving": "serving",
    "leader": "leader",
    "taskState": "task",
    "revision": "revision",
    "version": "etcd",
    "clientURL": "clients at",
    "alarms": "alarms",
}


def describe_shortages(offers: Iterable[Offer], settings: Settings) -> str:
    """Describe what each agent of `offers` lacks for a member.  Return "" if all have room."""
    offers = tuple(offers)
    hosts = {offer.agent_id: offer.hostname for offer in offers}
    missing = shortages_by_agent(offers, settings)
    return ", ".join(f"{hosts[agent]} ({description})" for agent, description in missing.items())


@frozen(kw_only=True)
class Request:
    """An HTTP request.  The standard headers are added when it is sent."""

    method: str
    path: str
    headers: Mapping[str, str] = field(repr=False)
    body: bytes = b""


@frozen(kw_only=True)
class Answer:
    """An HTTP response.  `complete` is False if its body was truncated or too long."""

    status: int
    location: str
    body: bytes
    received: int
    """The number of body bytes received, including those passed to a sink."""
    complete: bool

    @property
    def text(self) -> str:
        return http_client.one_line(self.body)


class Exchange:
    """One request on a new connection.  Another thread can cancel it with `cut`."""

    def __init__(self, address: MasterAddress, *, seconds: float, body_bytes_max: int) -> None:
        self._address = address
        self._limits = http_client.Limits(total=seconds)
        self._body_bytes_max = body_bytes_max
        self._cancellation = http_client.Cancellation()

    def run(self, request: Request, sink: Callable[[bytes], None] | None = None) -> Answer:
        """Send the request and return its response.  `sink`, if set, gets the body of a 200.

        Raises NotSent, AnswerLost, or any exception of the sink.
        """
        url = f"http://{self._address}{request.path}"
        body = bytearray()
        received = 0
        complete = False
        with (
            translate_request_errors(self._address),
            http_client.request(
                request.method,
                url,
                limits=self._limits,
                headers=request.headers,
                body=request.body,
                cancellation=self._cancellation,
            ) as response,
        ):
            consume = sink if sink is not None and response.status == 200 else body.extend
            # A body that is cut off or too long raises nothing, but leaves `complete` false.
            with contextlib.suppress(http_client.RequestFailed):
                for block in response.blocks():
                    received += len(block)
                    consume(block)
                    if received > self._body_bytes_max:
                        break
                else:
                    complete = True
            return Answer(
                status=response.status,
                location=response.headers.get("location", ""),
                body=bytes(body),
                received=received,
                complete=complete,
            )

    def cut(self) -> None:
        """Cancel the request without blocking.  `run` then raises or returns a partial body."""
        self._cancellation.cancel()
