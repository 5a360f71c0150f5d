"""The flags that each program accepts, by its name without the prefix."""

from etcdmesos.cli import local, sim
from etcdmesos.cli.pages.programs import PROGRAMS

FLAGS = {name.removeprefix("etcd-mesos-"): flags for name, _, flags in PROGRAMS}
FLAGS["local"] += local.FORWARDED_FLAGS
FLAGS["sim"] += sim.SCHEDULER_FLAGS
