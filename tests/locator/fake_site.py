"""A fake master, schedulers and members in which a finder looks for its cluster."""

from etcdmesos.errors import Unavailable
from etcdmesos.locator.choice import NotFound
from etcdmesos.locator.finder import Finder, LookupTarget
from etcdmesos.mesos.tasks import TaskState
from tests.locator.make import ID, framework, listed, listing, stats, task

ADMIN_URL = "http://10.0.0.9:23400"


def member_url(number):
    return f"http://10.0.0.{number}:31001"


class FakeSite:
    """A master, schedulers and members.  At first, members 1 to 3 serve cluster ID."""

    def __init__(self, admin_urls=(), framework_name="etcd-c"):
        self.now = 0.0
        self.responses = {}
        self.tasks = {}
        self.framework_fields = {}
        self.master_is_up = True
        self.launch(1, 2, 3)
        self.serve(ID, 1, 2, 3)
        self.target = LookupTarget(
            cluster_name="c", framework_name=framework_name, admin_urls=admin_urls
        )
        self.finder = Finder(self.target, self, clock=lambda: self.now)

    def restart_finder(self):
        memory = self.finder.memory
        self.finder = Finder(self.target, self, clock=lambda: self.now)
        self.finder.start_from(memory)

    def launch(self, *numbers, generation=1, state=TaskState.RUNNING):
        """List a task for each member of `numbers` at the master."""
        token = f"c-{self.framework_fields.get('id', 'fw-1')}-{generation}"
        for n in numbers:
            self.tasks[n] = task(
                n, state, host=f"10.0.0.{n}", generation=str(generation), token=token
            )

    def serve(self, cluster_id, *numbers):
        """Make the members `numbers` respond as the cluster `cluster_id`."""
        members = listing(*map(listed, numbers), cluster_id=cluster_id)
        self.responses |= dict.fromkeys(map(member_url, numbers), members)

    def stop(self, *numbers):
        for number in numbers:
            del self.responses[member_url(number)]

    def announce(self, cluster_id, *numbers, at=ADMIN_URL, **changes):
        """Make the scheduler at `at` report `cluster_id` with the members `numbers`."""
        fields = {"framework_name": "etcd-c", "framework_id": "fw-1", "generation": 1, **changes}
        members = [{"clientURL": member_url(number)} for number in numbers]
        self.responses[at] = stats(cluster_id=cluster_id, members=members, **fields)

    def clusters_found(self, seconds=100):
        """Look up once a second, and return the successive results.  None is a failure."""
        results = []
        for _ in range(int(seconds)):
            self.now += 1
            try:
                result = self.finder.find().cluster_id
            except NotFound:
                result = None
            if results[-1:] != [result]:
                results.append(result)
        return results

    def member_list(self, url):
        if url not in self.responses:
            raise Unavailable("connection refused")
        return self.responses[url]

    scheduler_stats = member_list

    def frameworks(self, name):
        if not self.master_is_up:
            raise Unavailable("connection refused")
        own = framework(*self.tasks.values(), **self.framework_fields)
        return [own] if own.name == name else []

    def frameworks_with_id(self, name, framework_id):
        return [entry for entry in self.frameworks(name) if entry.id == framework_id]

    def agent_count(self):
        return 5

    def master_address(self):
        return "master:5050"
