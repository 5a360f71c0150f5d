"""Serves the control API: POST /control/<action> with a JSON body, and GET /control/agents.

Tests and demos use this API to break and repair a local Mesos.  It has its own loopback listener,
because Mesos has no such API and no daemon under test may use it.  The caller supplies the actions.
A bad body gets status 400 and one line of text.
"""

from collections.abc import Awaitable, Callable, Mapping

from starlette.requests import Request
from starlette.responses import Response

from etcdmesos.local_mesos import calls
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.local_mesos.server import Endpoints, Listener, json_response, text_response

Action = Callable[[Json], Awaitable[Json]]


class ControlServer:
    """Serves each of `actions` at its path under /control, and `overview` at /control/agents."""

    def __init__(
        self, port: int, overview: Callable[[], Awaitable[Json]], actions: Mapping[str, Action]
    ) -> None:
        """Serve each of `actions` at /control/<path>, and `overview` at /control/agents."""
        self._describe = overview
        endpoints = Endpoints("/control")
        self._listener = Listener("127.0.0.1", port, endpoints)
        for path, action in actions.items():
            endpoints.add(path, self._handler(action))
        endpoints.add("/agents", self._get_agents)

    @property
    def port(self) -> int:
        """Return the port of the control API."""
        return self._listener.port

    async def start(self) -> None:
        """Start serving the control API."""
        await self._listener.open()

    async def stop(self) -> None:
        """Stop serving the control API."""
        await self._listener.kill()

    def _handler(self, action: Action) -> Callable[[Request], Awaitable[Response]]:
        """Wrap `action` as a POST handler that takes and returns JSON."""

        async def handle(request: Request) -> Response:
            if request.method != "POST":
                return text_response(405, "control calls must use POST\n", {"allow": "POST"})
            try:
                body = await request.body()
                return json_response(request, await action(calls.parse(body) if body else {}))
            except Refused as refusal:
                return text_response(refusal.status, refusal.text.strip() + "\n")

        return handle

    async def _get_agents(self, request: Request) -> Response:
        return json_response(request, await self._describe())


def requested_agent(body: Json, aliases_by_name: Mapping[str, set[str]]) -> str:
    """Return the name of the agent that the body's `agent` is an alias of.  Raises Refused."""
    alias = body.get("agent")
    if not isinstance(alias, str):
        raise Refused(400, "the body must name an 'agent'")
    for name, aliases in aliases_by_name.items():
        if alias in aliases:
            return name
    raise Refused(400, f"no agent '{alias}'; there are {', '.join(aliases_by_name)}")


def seconds_field(body: Json, name: str, default: float | None) -> float:
    """Return the body's field `name` as a non-negative number of seconds.  Raises Refused."""
    value = body.get(name, default)
    if not isinstance(value, (int, float)) or isinstance(value, bool) or value < 0:
        raise Refused(400, f"'{name}' must be a number of seconds, 0 or more")
    return float(value)
