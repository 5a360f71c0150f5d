"""A member that ends before its executor has spoken: why, and what it wrote."""

from __future__ import annotations

import json
import os
import signal

from tests.end_to_end.schedulers import healthy, names, on
from tests.end_to_end.stand import Daemon, executor_process, until
from tests.support import real_mesos

pytestmark = real_mesos.needed


def test_what_an_executor_wrote_last_says_why_no_member_starts(tmp_path):
    """Its agent is of another processor, as far as it can see."""
    uname = tmp_path / "bin" / "uname"
    uname.parent.mkdir()
    uname.write_text("#!/bin/sh\necho aarch64\n")
    uname.chmod(0o755)
    environment = {"PATH": f"{uname.parent}:/usr/bin:/bin"}
    agent = {"executor_environment_variables": json.dumps(environment)}
    with (
        real_mesos.mesos(tmp_path / "mesos", agents=1, of_agent={0: agent}) as mesos,
        on(tmp_path, mesos.master.address) as here,
    ):
        scheduler = here.scheduler("-cluster-size=1")
        why = "and this machine is aarch64: build it on such a machine"
        until(lambda: why in scheduler.stats()["why"], "status says why")
        assert why in scheduler.ctl("logs", "etcd-1")  # which is on no record any more
        uname.unlink()
        healthy(scheduler)
        (name,) = names(scheduler)
        following = Daemon("etcd-mesos-ctl", f"-admin={scheduler.admin}", "logs", name, "-f")
        try:
            following.wait_for("etcd     {")
            os.kill(executor_process(tmp_path, name), signal.SIGKILL)
            following.wait_for_part(f"task {name}-2 will run member {name}")
        finally:
            following.end(signal.SIGTERM)
        healthy(scheduler)
        assert f"task {name}-1 will run member {name}" in scheduler.ctl("logs", name, "-before")


def test_an_executor_that_its_agent_does_not_understand(tmp_path):
    """Mesos says only that it did not register; status names the flag of the agent that helps."""
    agent = {
        "executor_environment_variables": json.dumps({"LIBPROCESS_SSL_ENABLED": "true"}),
        "executor_registration_timeout": "3secs",
    }
    with (
        real_mesos.mesos(tmp_path / "mesos", agents=1, of_agent={0: agent}) as mesos,
        on(tmp_path, mesos.master.address) as here,
    ):
        scheduler = here.scheduler("-cluster-size=1")

        def advised():
            """The agent may give up an executor that was too slow to say anything."""
            said = scheduler.stats()["why"]
            advice = "the agent's --executor_environment_variables must tell executors"
            return said if advice in said else ""

        why = until(advised, "status says what to do")
        assert "did not register" in why
        assert "its stderr ends with: not subscribed: could not connect to https://" in why
