"""The contract's interface over real etcd processes on loopback ports."""

import base64
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError, ListedMember, MemberList
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.progress import prove_progress
from etcdmesos.adapters.etcd_files.rewrite import raise_revision
from etcdmesos.etcd.members import MemberHealth
from tests.simulation.simulated.etcd.contract import CALL_TIMEOUT, ELECTION, HEARTBEAT, TOKEN
from tests.support.real_etcd import EtcdProcess, binary, enable_users, etcdctl
from tests.support.waiting import LIMIT, until

ROOT = "root:secret"


class RealEtcdCluster:
    """Real etcd processes on loopback ports."""

    def __init__(self, version: str, folder: Path) -> None:
        self.version = version
        self.timeout = CALL_TIMEOUT
        self.folder = folder
        self._processes: dict[int, EtcdProcess] = {}
        self._snapshots = 0
        self._has_root = False

    def _process(self, number: int) -> EtcdProcess:
        if number not in self._processes:
            self._processes[number] = EtcdProcess(self.version, f"m{number}", self.folder)
        return self._processes[number]

    def start(
        self,
        number: int,
        initial: Sequence[int] = (),
        *,
        state: str = "new",
        token: str = TOKEN,
        force: bool = False,
        quota: int = 0,
    ) -> None:
        options = [
            f"--heartbeat-interval={HEARTBEAT}",
            f"--election-timeout={ELECTION}",
            f"--initial-cluster-token={token}",
        ]
        options += ["--force-new-cluster"] * force
        options += [f"--quota-backend-bytes={quota}"] * bool(quota)
        pairs = ",".join(f"m{n}={self.peer_url(n)}" for n in initial or (number,))
        for other in (self._process(n) for n in initial if n != number):
            until(
                lambda other=other: other.serves_peers() or not other.running,  # type: ignore[misc]
                f"{other.name} answers its peers",
            )
        self._process(number).start(pairs, state=state, options=tuple(options))

    def kill(self, number: int) -> None:
        self._process(number).kill()

    def terminate(self, number: int) -> None:
        self._process(number).signal(signal.SIGTERM)

    def pause(self, number: int) -> None:
        self._process(number).signal(signal.SIGSTOP)

    def resume(self, number: int) -> None:
        self._process(number).signal(signal.SIGCONT)

    def exit_status(self, number: int) -> int | None:
        process = self._process(number).process
        return None if process is None else process.poll()

    def logged(self, number: int, text: str) -> bool:
        return text in self._process(number).log()

    def peer_url(self, number: int) -> str:
        return self._process(number).peer_url

    def wait(self, seconds: float) -> None:
        time.sleep(seconds)

    def _gateway(self, number: int, timeout: float | None = None) -> Gateway:
        return Gateway(self._process(number).client_url, timeout or self.timeout)

    def status(self, number: int, timeout: float = CALL_TIMEOUT) -> MemberHealth | GatewayError:
        return _value_or_error(lambda: self._gateway(number, timeout).status())

    def put(self, number: int, key: str, size: int = 1) -> int | GatewayError:
        request = {"key": _base64(key), "value": _base64("x" * size)}
        return _value_or_error(
            lambda: int(self._gateway(number).call("/v3/kv/put", request)["header"]["revision"])
        )

    def get(self, number: int, key: str, *, serializable: bool) -> int | GatewayError:
        request = {"key": _base64(key), "serializable": serializable}

        def read() -> int:
            key_values = self._gateway(number).call("/v3/kv/range", request).get("kvs", ())
            return int(key_values[0]["mod_revision"]) if key_values else 0

        return _value_or_error(read)

    def progress(self, number: int) -> GatewayError | None:
        return _value_or_error(
            lambda: prove_progress(GrpcGateway(self._process(number).client_url, self.timeout))
        )

    def members(self, number: int, *, linearizable: bool) -> MemberList | GatewayError:
        gateway = self._gateway(number)
        # Not `list_members`, which adds a linearizable read for the sake of 3.4.
        request = {"linearizable": linearizable}
        answer = _value_or_error(lambda: gateway.call("/v3/cluster/member/list", request))
        return answer if isinstance(answer, GatewayError) else _member_list(answer)

    def add(self, number: int, new: int, *, learner: bool = True) -> ListedMember | GatewayError:
        request = {"peerURLs": [self.peer_url(new)], "isLearner": learner}
        answer = _value_or_error(
            lambda: self._gateway(number).call("/v3/cluster/member/add", request)
        )
        if isinstance(answer, GatewayError):
            return answer
        return _listed_member(answer["member"])

    def promote(self, number: int, member_id: str) -> GatewayError | None:
        return _value_or_error(lambda: self._gateway(number).promote(member_id))

    def remove(self, number: int, member_id: str) -> GatewayError | None:
        return _value_or_error(lambda: self._gateway(number).remove_member(member_id))

    def move_leader(self, number: int, to: str) -> GatewayError | None:
        request = {"targetID": str(int(to, 16))}
        call = "/v3/maintenance/transfer-leadership"
        answer = _value_or_error(lambda: self._gateway(number).call(call, request))
        return answer if isinstance(answer, GatewayError) else None

    def disarm(self, number: int, member_id: str) -> object:
        request = {"action": "DEACTIVATE", "memberID": str(int(member_id, 16)), "alarm": "NOSPACE"}
        return _value_or_error(lambda: self._gateway(number).call("/v3/maintenance/alarm", request))

    def set_auth_enabled(self, number: int, on: bool) -> None:
        url = self._process(number).client_url
        if on and not self._has_root:
            enable_users(self.version, url, ROOT)
            self._has_root = True
        elif on:
            etcdctl(self.version, url, "auth", "enable")
        else:
            etcdctl(self.version, url, "auth", "disable", user=ROOT)

    def _run_tool(self, name: str, *arguments: str) -> None:
        environment = {**os.environ, "ETCDCTL_API": "3"}
        subprocess.run(
            [str(binary(self.version, name)), *arguments],
            env=environment,
            check=True,
            capture_output=True,
            timeout=LIMIT,
        )

    def snapshot(self, number: int) -> object:
        self._snapshots += 1
        path = self.folder / f"snapshot{self._snapshots}"
        endpoint = f"--endpoints={self._process(number).client_url}"
        self._run_tool("etcdctl", endpoint, "snapshot", "save", str(path))
        return path

    def restore(self, snapshot: object, number: int, token: str, *, bump: int = 0) -> None:
        process = self._process(number)
        tool = "etcdctl" if self.version.startswith("3.4") else "etcdutl"
        self._run_tool(
            tool,
            *("snapshot", "restore", str(snapshot), f"--name=m{number}"),
            f"--initial-cluster=m{number}={process.peer_url}",
            f"--initial-advertise-peer-urls={process.peer_url}",
            f"--initial-cluster-token={token}",
            f"--data-dir={process.folder / 'data'}",
        )
        if bump:
            raise_revision(process.folder / "data/member/snap/db", bump)

    def copy_data(self, number: int, to: int) -> None:
        shutil.copytree(self._process(number).folder / "data", self._process(to).folder / "data")

    def wipe(self, number: int) -> None:
        shutil.rmtree(self._process(number).folder / "data", ignore_errors=True)

    def close(self) -> None:
        """Kill all etcd processes, and delete their files."""
        for process in self._processes.values():
            process.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


def _value_or_error[T](call: Callable[[], T]) -> T | GatewayError:
    try:
        return call()
    except GatewayError as error:
        return error


def _base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _listed_member(entry: dict[str, Any]) -> ListedMember:
    return ListedMember(
        id=f"{int(entry['ID']):016x}",
        name=entry.get("name", ""),
        peer_urls=tuple(entry.get("peerURLs", ())),
        client_urls=tuple(entry.get("clientURLs", ())),
        learner=entry.get("isLearner", False),
    )


def _member_list(answer: dict[str, Any]) -> MemberList:
    members = sorted((_listed_member(entry) for entry in answer["members"]), key=lambda m: m.id)
    cluster_id = f"{int(answer['header']['cluster_id']):016x}"
    return MemberList(cluster_id=cluster_id, members=tuple(members))
