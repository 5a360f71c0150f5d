"""The remaining commands of the procedures' pages work, here on a healthy cluster."""

from tests.hosts.procedure import follow

SECTIONS = (
    "guide/production.md#the-systemd-units",
    "guide/operating.md#list-several-clusters",
    "guide/operating.md#pause-the-scheduler",
    "guide/backups.md#list-and-verify-backups",
    "guide/backups.md#retention",
    "guide/security.md#applications",
    "guide/runbooks.md#etcdwritesrefused",
    "guide/runbooks.md#etcddoesnotstart",
    "guide/runbooks.md#etcdnobodyacts",
    "guide/runbooks.md#etcdschedulercrashlooping",
    "guide/runbooks.md#etcdchangelogbehind",
    "guide/runbooks.md#etcdbackupdoesnotrestore",
    "guide/runbooks.md#etcdbackuptargetchanged",
    "guide/runbooks.md#etcdnostandby",
    "guide/runbooks.md#etcdbackupsfail",
    "guide/runbooks.md#etcdrestored",
    "guide/runbooks.md#etcdpaused",
    "guide/runbooks.md#etcdproxyhasnomember",
    "guide/runbooks.md#etcdproxyneedscertificate",
    "guide/runbooks.md#etcdproxycannotreachscheduler",
)


def test_the_other_commands_succeed(cluster, bed):
    member = {"etcd-2": min(cluster.serving_members())}
    snapshot = {"URL": cluster.ctl("endpoints").split(",")[0], "FILE": "member.db"}
    follow(bed, "guide/operating.md#look-at-a-cluster", member)
    follow(bed, "guide/runbooks.md#etcdwritesnotbackedup", snapshot)
    follow(bed, "guide/runbooks.md#etcdslowdisk", member)
    for link in SECTIONS:
        cluster.wait_until_healthy()
        follow(bed, link, places={"the proxy's machine": [bed["app1"]]})
