"""Installs the cluster "shop" with the commands of the production and applications pages."""

from attrs import frozen

from tests.hosts import infrastructure, prometheus
from tests.hosts.bed import Bed
from tests.hosts.layout import Role
from tests.hosts.procedure import Names, follow
from tests.hosts.shell import write_file

FOLDER = "/etc/etcd-mesos/shop"
SCHEDULER_UNIT = "etcd-mesos-scheduler-shop"


@frozen
class Downloads:
    """Replacements for the names of what the production page downloads."""

    product: Names | None = None
    etcd: Names | None = None


def install(bed: Bed, downloads: Downloads) -> None:
    """Install the schedulers, the proxies, Prometheus and the laptop's ctl on a new bed."""
    new = {"each new machine": [*bed.with_role(Role.SCHEDULER), *bed.with_role(Role.PROXY)]}
    follow(bed, "guide/production.md#install", downloads.product, new)
    follow(bed, "guide/production.md#install-etcd", downloads.etcd)
    infrastructure.create_bucket(bed, "backups")
    infrastructure.wait_for_mesos(bed)
    write_file(bed["node1"].path("/root/s3.key"), infrastructure.S3_CREDENTIALS, 0o600)
    endpoint = {"-backup-url=": f"-backup-s3-endpoint={infrastructure.STORE_URL} -backup-url="}
    follow(bed, "guide/production.md#create-the-configuration", endpoint)
    follow(bed, "guide/production.md#keep-a-copy-off-site")
    follow(bed, "guide/production.md#check-the-set-up")
    follow(bed, "guide/production.md#start-the-schedulers")
    for app in bed.with_role(Role.PROXY):
        follow(bed, "guide/applications.md#the-proxy", {"app1": app.name})
    prometheus.install(bed)
    set_up_laptop(bed)


def set_up_laptop(bed: Bed) -> None:
    """Give the laptop the single-file ctl, the CA's certificate and the token."""
    bed["node1"].run(f"rsync {FOLDER}/ca.crt {FOLDER}/token laptop:")
    bed["laptop"].run("install /media/etcd-mesos-ctl /usr/local/bin")
    settings = """\
export ETCD_MESOS_ADMIN=node1:23400,node2:23400
export ETCD_MESOS_ADMIN_CA_FILE=/root/ca.crt ETCD_MESOS_TOKEN_FILE=/root/token
"""
    write_file(bed["laptop"].path("/root/.profile"), settings)
