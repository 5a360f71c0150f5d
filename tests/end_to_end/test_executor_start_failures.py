"""If an executor fails before it reports anything, the status shows its output and the cause."""

import json
import os
import signal

from tests.end_to_end.schedulers import member_names, stand_on_master, wait_until_healthy
from tests.end_to_end.stand import Daemon, executor_process, until
from tests.support import real_mesos

pytestmark = real_mesos.needed


def test_status_shows_the_last_output_of_an_executor_that_cannot_start(tmp_path):
    """A fake `uname` makes the executor see an unsupported processor architecture."""
    uname = tmp_path / "bin" / "uname"
    uname.parent.mkdir()
    uname.write_text("#!/bin/sh\necho aarch64\n")
    uname.chmod(0o755)
    environment = {"PATH": f"{uname.parent}:/usr/bin:/bin"}
    agent = {"executor_environment_variables": json.dumps(environment)}
    with (
        real_mesos.mesos(tmp_path / "mesos", agents=1, of_agent={0: agent}) as mesos,
        stand_on_master(tmp_path, mesos.master.address) as stand,
    ):
        scheduler = stand.start_scheduler("-cluster-size=1")
        why = "and this machine is aarch64: build it on such a machine"
        until(lambda: why in scheduler.stats()["why"], "the status names the cause")
        assert why in scheduler.ctl("logs", "etcd-1")  # the record no longer has this member
        uname.unlink()
        wait_until_healthy(scheduler)
        (name,) = member_names(scheduler)
        follower = Daemon("etcd-mesos-ctl", f"-admin={scheduler.admin}", "logs", name, "-f")
        try:
            follower.wait_for("etcd     {")
            # `logs -f` follows the member into its second task, and -before shows the first.
            os.kill(executor_process(tmp_path, name), signal.SIGKILL)
            follower.wait_for_part(f"task {name}-2 will run member {name}")
        finally:
            follower.end(signal.SIGTERM)
        wait_until_healthy(scheduler)
        assert f"task {name}-1 will run member {name}" in scheduler.ctl("logs", name, "-before")


def test_status_names_the_agent_flag_when_an_executor_cannot_register(tmp_path):
    """The executor is told to use TLS, but its agent serves plain HTTP.

    Mesos itself reports only that the executor did not register.
    """
    agent = {
        "executor_environment_variables": json.dumps({"LIBPROCESS_SSL_ENABLED": "true"}),
        "executor_registration_timeout": "3secs",
    }
    with (
        real_mesos.mesos(tmp_path / "mesos", agents=1, of_agent={0: agent}) as mesos,
        stand_on_master(tmp_path, mesos.master.address) as stand,
    ):
        scheduler = stand.start_scheduler("-cluster-size=1")

        def status_with_advice():
            """Return the status text if it has the advice.  A slow executor may log nothing."""
            status_text = scheduler.stats()["why"]
            advice = "the agent's --executor_environment_variables must tell executors"
            return status_text if advice in status_text else ""

        why = until(status_with_advice, "the status has the advice")
        assert "did not register" in why
        assert "its stderr ends with: not subscribed: could not connect to https://" in why
