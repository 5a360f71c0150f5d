"""What `close` tells the operator about the other site."""

import json
import subprocess
from contextlib import closing

from tests.adapters.locator.servers import Server
from tests.cli.ctl.operating import CTL
from tests.support.admin_stand import TOKEN


def test_the_close_command_prints_restore_flags_with_its_s3_endpoint_and_region():
    backups = {"target": "s3://b", "s3_endpoint": "http://east", "s3_region": "eu-west-1"}
    closure = {"stage": "closed", "failure": "", "text": "closed", "revision": 7}
    closure["checking_users"] = False
    status = {"phase": "closed", "why": "", "cluster_name": "prod", "closure": closure}
    pages = {
        "/stats": {"role": "leader", "why": ""},
        "/v1/status": {**status, "backups": backups},
        "/v1/backups": {**backups, "restore_s3_endpoint": "http://north"},
    }
    with closing(Server(pages)) as scheduler:
        scheduler.on_call = lambda peer: peer.answer("200 OK", json.dumps(closure).encode())
        environment = {"ETCD_MESOS_TOKEN": TOKEN, "ETCD_MESOS_ADMIN": scheduler.address}
        printed = subprocess.check_output([*CTL, "close"], env=environment, text=True)
    assert printed.endswith(
        "-restore-from=s3://b/prod/latest -restore-s3-endpoint=http://east "
        "-restore-s3-region=eu-west-1\n"
    )
