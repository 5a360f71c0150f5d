"""The admin port serves many proxies cheaply, and refuses what it cannot serve."""

import http.client
import json
import resource
import threading
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack, closing, contextmanager

import pytest
from attrs import evolve
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.responses import Response
from starlette.routing import Route

from etcdmesos.adapters.http.admission import MAX_ADMITTED, MAX_RUNNING, Admission
from etcdmesos.adapters.http.limited_listener import MAX_CONNECTIONS
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.cli.daemon import raise_open_file_limit
from tests.adapters.admin.proxy_reports import proxy_header
from tests.cli.ctl.read_only_admin import HEALTHY, serve_admin_for_models
from tests.cluster.setups import model_and_time_after
from tests.support.waiting import LIMIT, until

AS_PROXY = {"Etcd-Mesos-Proxy": proxy_header()}


def connect(address):
    connection = http.client.HTTPConnection(address, timeout=LIMIT)
    connection.connect()
    connection.auto_open = 0  # a connection that the server has closed must fail the test
    return connection


def get(connection, path="/stats", headers=AS_PROXY):
    connection.request("GET", path, headers=headers)
    with connection.getresponse() as response:
        return response.status, response.read()


def get_once(address, path, headers=AS_PROXY):
    with closing(connect(address)) as connection:
        return get(connection, path, headers)


@contextmanager
def admin_port_with_open_file_limit(limit):
    """Run the admin port under a limit of open files, and yield its address.

    The port reads the limit when it starts.  The test's own clients then need more files.
    """
    original = resource.getrlimit(resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, original)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, original[1]))
        address = stack.enter_context(serve_admin_for_models([model_and_time_after(HEALTHY)]))
        raise_open_file_limit()
        yield address


def test_proxies_keep_their_connections_and_only_the_excess_is_refused():
    """Proxies' connections may use all open files except 768, which the port reserves.

    A flood of idle connections evicts no proxy.  One more proxy gets 503, but clients without the
    proxy header (`{}`) are served.  `get` and `get_once` send that header by default.
    """
    capacity = 300
    with admin_port_with_open_file_limit(768 + capacity) as address, ExitStack() as stack:
        proxies = []
        for _ in range(capacity):
            proxies.append(stack.enter_context(closing(connect(address))))
            assert get(proxies[-1])[0] == 200
        for _ in range(MAX_CONNECTIONS + 20):
            stack.enter_context(closing(connect(address)))

        status, text = get_once(address, "/stats")
        assert (status, text.count(b"\n")) == (503, 1)
        for path in ("/livez", "/stats", "/v1/status"):
            assert get_once(address, path, {})[0] == 200
        assert {get(proxy)[0] for proxy in proxies} == {200}

        proxies[0].close()
        until(lambda: get_once(address, "/stats")[0] == 200, "the port accepts another proxy")


def test_proxies_share_a_response_briefly_but_an_operator_sees_every_change():
    """Requests with the proxy header share one cached /stats for 0.25 s.

    Others bypass the cache.  `size_after` sets the clock and the cluster's size, and returns the
    size that /stats shows.
    """
    model, now = model_and_time_after(HEALTHY)
    snapshots = [(model, now)]
    with serve_admin_for_models(snapshots) as address, closing(connect(address)) as client:

        def size_after(seconds, size, headers):
            record = evolve(model.record, target_size=size)
            snapshots.append((evolve(model, record=record), now + seconds))
            return json.loads(get(client, headers=headers)[1])["cluster_size"]

        assert size_after(0.0, 3, AS_PROXY) == size_after(0.2, 5, AS_PROXY) == 3
        assert size_after(0.3, 5, AS_PROXY) == 5
        assert size_after(0.3, 7, {}) == 7


def test_the_countdown_to_a_leader_transfer_is_never_stale():
    """`get_once` asks as a proxy, and proxies normally share a cached /stats for 0.25 s."""
    model, now = model_and_time_after(HEALTHY)
    model = evolve(model, leader_transfer=evolve(model.leader_transfer, due_at=now + 5))
    snapshots = [(model, now)]
    with serve_admin_for_models(snapshots) as address:
        for seconds in (0.0, 0.05, 0.1):
            snapshots.append((model, now + seconds))
            stats = json.loads(get_once(address, "/stats")[1])
            assert stats["leader_transfer_in_seconds"] == pytest.approx(5 - seconds)


def test_a_flood_of_one_path_is_refused_and_delays_no_other_request():
    """Admission accepts MAX_ADMITTED GETs per path, and runs MAX_RUNNING of them at a time.

    The excess gets 503 at once.  Other paths and POSTs are still served.
    """
    released, running, excess = threading.Event(), [], 10

    def slow(request):
        if request.method == "GET":
            running.append(request)
            released.wait(LIMIT)
        return Response()

    app = Starlette(
        routes=[Route("/slow", slow, methods=["GET", "POST"]), Route("/", lambda _: Response())],
        middleware=[
            Middleware(Admission, exempt_paths=(), refusal=lambda _: Response(status_code=503))
        ],
    )
    with ExitStack() as stack:
        server = stack.enter_context(closing(HttpServer(app, "127.0.0.1", 0)))
        server.start()
        address = f"127.0.0.1:{server.port}"
        pool = stack.enter_context(ThreadPoolExecutor(MAX_ADMITTED + excess))
        stack.callback(released.set)
        flood = [pool.submit(get_once, address, "/slow") for _ in range(MAX_ADMITTED + excess)]
        statuses = (request.result()[0] for request in as_completed(flood))

        assert [next(statuses) for _ in range(excess)] == [503] * excess
        assert get_once(address, "/")[0] == 200
        with closing(connect(address)) as operator:
            operator.request("POST", "/slow")
            assert operator.getresponse().status == 200
        assert len(running) <= MAX_RUNNING

        released.set()
        assert set(statuses) == {200}
        assert get_once(address, "/slow")[0] == 200
