"""A living cluster goes over to TLS, and back, and to another authority, and loses no acknowledged
write."""

from __future__ import annotations

import json
import threading
import time
from pathlib import Path

import pytest

from etcdmesos.adapters.certificates.identity import of_files
from etcdmesos.adapters.etcd.client import client_of
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.certificates.contents import members_name
from tests.end_to_end.commands import run
from tests.end_to_end.proxies import proxy
from tests.end_to_end.schedulers import VERSION, Scheduler, Stand, healthy, stand
from tests.end_to_end.stand import BIN, etcd_binary, get, until
from tests.end_to_end.test_released import RELEASED
from tests.end_to_end.test_volumes import FLAGS as ON_VOLUMES
from tests.real_etcd import PATIENCE, enable_users
from tests.waiting import LIMIT

TOKEN = "0123456789abcdef"
OLD = "3.4.23"
ROOT = ("root", "secret")


class Writer:
    """Puts one key after the other wherever members are; what fails is tried again."""

    def __init__(self, scheduler: Scheduler, who=None, user=("", "")) -> None:
        self.scheduler, self.who, self.user = scheduler, who, user
        self.acknowledged: list[str] = []
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def _write(self) -> None:
        while not self._over.is_set():
            try:
                urls = [member["clientURL"] for member in self.scheduler.stats()["members"]]
                urls = [url.replace("http:", "https:") if self.who else url for url in urls]
                with client_of(urls, 2.0, *self.user, who=self.who) as client:
                    for _ in range(20):
                        key = f"{id(self)}-{len(self.acknowledged)}"
                        client.put(key, "x")
                        self.acknowledged.append(key)
                        time.sleep(0.05)
            except Exception:  # whatever it was, a client goes on
                self._over.wait(0.05)

    def stop(self) -> list[str]:
        self._over.set()
        self._thread.join(LIMIT)
        assert len(self.acknowledged) > 50
        return self.acknowledged


class Operator:
    """Who starts schedulers and says what is to be done."""

    def __init__(self, here: Stand) -> None:
        self.here = here
        (here.folder / "token").write_text(TOKEN)
        tls = here.folder / "tls"
        tls.mkdir()
        self.files = (f"-ca-cert-file={tls}/ca.crt", f"-ca-key-file={tls}/ca.key")
        run(str(BIN / "etcd-mesos-ctl"), "ca", "init", *self.files)
        run(str(BIN / "etcd-mesos-ctl"), "client-cert", "shop", f"-into={tls}", *self.files)
        files = (str(tls / name) for name in ("ca.crt", "shop.crt", "shop.key"))
        self.shop = of_files(*files, members_name("etcd-mycluster"))
        self.always: tuple[str, ...] = (f"-admin-token-file={here.folder}/token",)
        self.present: Scheduler | None = None

    def scheduler(self, *flags: str, executables: Path = BIN) -> Scheduler:
        """In the place of the present one."""
        if self.present is not None:
            self.present.kill()
        self.present = self.here.scheduler(*self.always, *flags, executables=executables)
        healthy(self.present)
        return self.present

    def ctl(self, *words: str) -> str:
        assert self.present is not None
        token = f"-token-file={self.here.folder}/token"
        ctl = (str(BIN / "etcd-mesos-ctl"), f"-admin={self.present.admin}", token)
        said = run(*ctl, *words, seconds=600)
        healthy(self.present)
        return said

    def roll_out(self) -> None:
        """One member after the other becomes what new ones are."""
        self.ctl("rollout", "start", "-wait")

    def switch_everything_on(self) -> None:
        """An older etcd with users, whose members have volumes of a role, and backups."""
        folder = self.here.folder
        (folder / "user").touch(0o600)
        (folder / "user").write_text(":".join(ROOT))
        (folder / "backups").mkdir()
        self.always += (
            *ON_VOLUMES,
            f"-etcd-credentials-file={folder}/user",
            f"-backup-url=file://{folder}/backups",
            "-allow-mixed-versions",
        )
        began = self.scheduler(f"-etcd-bin={etcd_binary(OLD)}")
        urls = (member["clientURL"] for member in began.stats()["members"])
        enable_users(OLD, ",".join(urls), ":".join(ROOT))


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("version", "back"),
    [
        ("present", False),
        pytest.param("present", True, marks=pytest.mark.long),
        pytest.param("released", False, marks=pytest.mark.long),
    ],
)
def test_from_plain_to_tls_and_back_under_load(tmp_path, version, back) -> None:
    """First every member is given a certificate, then their URLs change; clients change over in
    between.  A cluster of this version has everything on that there is, and goes on to a newer etcd
    on the way: no two features are met by users first."""
    if version == "released" and not RELEASED.exists():
        pytest.skip("the released version is not here: `make released`")
    with stand(tmp_path) as here:
        operator, user = Operator(here), ("", "")
        if version == "released":
            operator.scheduler(executables=RELEASED)
        else:
            operator.switch_everything_on()
            user = ROOT
        operator.always += ("-plain-metrics",)
        began = operator.scheduler(*operator.files, "-tls-optional")
        plain = Writer(began, user=user)
        operator.roll_out()
        written = plain.stop()
        began = operator.scheduler(*operator.files)
        secure = Writer(began, operator.shop, user)
        operator.roll_out()
        if user == ROOT:
            assert {member["version"] for member in began.stats()["members"]} == {VERSION}
            _serves_through_a_proxy(operator)
            operator.ctl("resize", "5", "-wait")
            operator.ctl("backup", "now", "-wait")
            operator.ctl("resize", "3", "-wait")
        written += secure.stop()
        urls = [member["clientURL"] for member in began.stats()["members"]]
        assert [url.partition(":")[0] for url in urls] == ["https"] * 3
        for target in json.loads(get(began.admin, "/v1/targets")[1]):
            assert target["labels"]["__scheme__"] == "http"
            assert "etcd_mvcc_put_total" in get(target["targets"][0], "/metrics")[1]
        with client_of(urls, PATIENCE, *user, who=operator.shop) as client:
            there = {meta.key.decode() for _, meta in client.get_all(keys_only=True)}
        assert set(written) <= there
        if user == ROOT:
            operator.ctl("restore", "-over-living", "-wait")
            urls = [member["clientURL"] for member in began.stats()["members"]]
            with client_of(urls, PATIENCE, *user, who=operator.shop) as client:
                assert client.get(written[0])[0] == b"x"
        if not back:
            return
        optional = operator.scheduler(*operator.files, "-tls-optional")
        secure = Writer(optional, operator.shop, user)
        operator.roll_out()
        written = secure.stop()
        plain_again = operator.scheduler()
        operator.roll_out()
        url = plain_again.stats()["members"][0]["clientURL"]
        root = EtcdUser(lambda: ROOT)
        assert Gateway(url, PATIENCE, root).count_keys() >= len(there) + len(written)


def _serves_through_a_proxy(operator: Operator) -> None:
    """Which has a certificate, and its clients a user."""
    tls = operator.here.folder / "tls"
    files = (
        f"-ca-cert-file={tls}/ca.crt",
        f"-cert-file={tls}/shop.crt",
        f"-key-file={tls}/shop.key",
    )
    with proxy(operator.here.master, VERSION, "-cluster-name=mycluster", *files) as through:
        get = (f"--user={':'.join(ROOT)}", "get", "--prefix", "", "--count-only", "-w=fields")
        until(lambda: '"Count"' in through.etcdctl(*get).stdout, "it is served")


@pytest.mark.long
def test_to_another_authority_under_load(tmp_path) -> None:
    """Members trust both first, then get certificates of the new one, then trust that alone."""
    with stand(tmp_path) as here:
        operator = Operator(here)
        tls = here.folder / "tls"
        new = (f"-ca-cert-file={tls}/new.crt", f"-ca-key-file={tls}/new.key")
        run(str(BIN / "etcd-mesos-ctl"), "ca", "init", *new)
        run(str(BIN / "etcd-mesos-ctl"), "client-cert", "till", f"-into={tls}", *new)
        pems = [(tls / name).read_bytes() for name in ("ca.crt", "new.crt")]
        (tls / "both.crt").write_bytes(b"".join(pems))

        def client(authority: str, name: str):
            files = (f"{tls}/{file}" for file in (authority, f"{name}.crt", f"{name}.key"))
            return of_files(*files, members_name("etcd-mycluster"))

        operator.scheduler(*operator.files)
        both = f"-ca-cert-file={tls}/both.crt"
        written: list[str] = []
        for flags, who in (
            ((both, operator.files[1]), operator.shop),
            ((both, new[1]), client("both.crt", "shop")),
            (new, client("both.crt", "till")),
        ):
            writer = Writer(operator.scheduler(*flags), who)
            operator.roll_out()
            written += writer.stop()
        urls = [member["clientURL"] for member in operator.present.stats()["members"]]
        with client_of(urls, PATIENCE, who=client("new.crt", "till")) as there:
            assert set(written) <= {meta.key.decode() for _, meta in there.get_all(keys_only=True)}
        with pytest.raises(GatewayError):
            Gateway(urls[0], 10.0, who=client("new.crt", "shop")).count_keys()
