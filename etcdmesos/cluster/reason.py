"""A `Reason` says why the scheduler does or does not act: a code, its details, and a text.

Functions that make a decision return a `Reason`, and `str()` turns it into the text.  The codes
appear in /stats, /events and /metrics and never change.  The texts are for people and may change.
"""

import enum
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from attrs import frozen

from etcdmesos.mesos.tasks import TaskState, TaskStatus


@enum.unique
class Code(enum.Enum):
    """These are all reason codes.  The value of each is the template of its text.

    `{name}` stands for a detail; `[…]` is left out when a detail in it is missing or empty;
    `{count:# agent|# agents}` is the first text for 1 and the second for any other number.

    The comments between the codes are the headings of docs/reference/codes.md.
    """

    # The scheduler, ZooKeeper and Mesos
    STANDBY = "standing by: {holder} is the active scheduler"
    WAITING_FOR_ELECTION = "standing by: waiting for the election[: {said}]"
    LEADERSHIP_SUSPENDED = "making no changes until this scheduler is confirmed as active[: {said}]"
    WAITING_FOR_RECORD = "waiting for the record[: {said}]"
    RECORD_UNAVAILABLE = "the record cannot be shown: {said}"
    WAITING_FOR_MASTER = "waiting for the Mesos master[: {said}]"
    WAITING_FOR_MASTER_STATE = "waiting for the state of the Mesos master"
    WAITING_FOR_TASK_STATES = "waiting for the Mesos master to report the state of {tasks}"
    WAITING_FOR_AGENTS = (
        "waiting for {count:# agent|# agents} to register with the Mesos master again, because "
        "members may be running there"
    )
    FRAMEWORK_REMOVED = (
        "Mesos has removed framework {framework} of cluster {cluster} and killed all its tasks: to "
        "restart the members with their data, run etcd-mesos-ctl rebuild; to delete the data and "
        "free the agents, run etcd-mesos-ctl uninstall {cluster} -without-backup"
    )
    FRAMEWORKS_HIDDEN = (
        "the Mesos master hides all frameworks from this scheduler, even its own ({framework}), so "
        "another cluster of this name may be running: add the scheduler's principal to the "
        "view_frameworks ACL"
    )
    FRAMEWORK_NAME_TAKEN = (
        "framework {framework} has the same name and running tasks[ ({tasks})]: if that cluster's "
        "record is lost, run etcd-mesos-ctl rebuild; otherwise start the scheduler with that "
        "record, or tear that framework down"
    )
    FLAG_IGNORED = "{flag} has no effect on this cluster: {said}"
    PRINCIPAL_REFUSED = (
        "Mesos ignores -mesos-authentication-principal, because this cluster was registered "
        "without a principal: restart the masters while the agents are stopped"
    )
    RECORD_EXPOSED = (
        "other ZooKeeper clients can change this cluster's record, despite "
        "-zk-authentication-file: {said}"
    )
    RECORD_OUTDATED = (
        "the record is older than the cluster (it does not list {tasks}), so the scheduler makes "
        "no changes: run etcd-mesos-ctl rebuild, unless you have the newest record"
    )

    # An earlier cluster
    CLUSTER_EXISTED = (
        "not starting an empty cluster, because cluster {cluster} existed before and agents may "
        "have its data: run etcd-mesos-ctl rebuild[; to start empty, run etcd-mesos-ctl uninstall "
        "{uninstall}, and then forget {uninstall}][; to give that data up, restart the schedulers "
        "with -start-empty={origins}]"
    )
    ORIGIN_FLAG_MISSING = (
        "not starting an empty cluster, because an earlier scheduler was started with {flag}: set "
        "{flag} on this scheduler too; to start empty, run etcd-mesos-ctl uninstall {cluster}, and "
        "then forget {cluster}"
    )
    EARLIER_CLUSTER_HAS_BACKUPS = (
        "not starting an empty cluster, because an earlier cluster of this name has backups and "
        "was never uninstalled: restart the schedulers with[ {flag} and] -restore-from=latest to "
        "restore it, or with -start-empty={backups} to give it up"
    )
    ORIGIN_FLAG_USED = (
        "not using {flag} again, because the cluster that used it has newer backups and was never "
        "uninstalled: run etcd-mesos-ctl restore to restore that cluster, or restart the "
        "schedulers with -start-empty={backups} to give it up and use the flag again"
    )
    ORIGIN_FLAG_MAY_BE_OLD = (
        "not using -restore-from, because an earlier cluster of this name has no backup, and "
        "agents may have its data: run etcd-mesos-ctl rebuild; if no data can return, run "
        "etcd-mesos-ctl restore {source}"
    )
    CHECKING_FOR_BACKUPS = (
        "it is unknown whether an earlier cluster has backups: waiting[ up to {seconds:g} s] for "
        "the backup target before starting a new cluster[ ({said})][; if it stays unreadable, "
        "repair it, or, if no agent's disk has this cluster's data, start empty by running the "
        "scheduler without {flag} until it is repaired]"
    )
    TARGET_NOT_CHECKED = (
        "starting a new cluster without knowing whether an earlier cluster has backups, because "
        "the backup target cannot be read[: {said}]"
    )
    BESIDE_EARLIER_CLUSTER = (
        "another cluster of this name has backups and was never uninstalled: run etcd-mesos-ctl "
        "restore {backup} -at=end -over-living to replace this cluster's data with it, or restart "
        "the schedulers with -start-empty={backup} to give it up and keep this cluster's data"
    )

    # Keeping the newest data
    ASKING_FOR_COPY = "asking {task} which data it holds"
    STRAY_HAS_NEWEST_COPY = (
        "{task} is no longer a member, but is left running because it has the newest data "
        "(revision {revision}): copy the data from {path} and restore it"
    )
    COPY_SET_ASIDE = (
        "{member} has lost its data, but is left running because a reseed left an earlier copy in "
        "{path}: copy it from {hostname} and restore it"
    )
    DATA_NEEDS_ROOM = (
        "{members} can be restarted without data loss: free resources on the agents, or accept "
        "losing data with etcd-mesos-ctl {command}"
    )
    RESTART_FAILS = (
        "{members} could not restart with the existing data[ ({said})]: fix the cause, or accept "
        "losing data with etcd-mesos-ctl {command}"
    )
    DISKS_FULL = "{members} ran out of disk space, but lost no data: free disk space on {hosts}"
    DISKS_TOO_SLOW = (
        "waiting for the slow disks of {members}, which have lost no data: find out what slows "
        "them down"
    )
    ETCD_CRASHES = (
        "etcd keeps failing on {members}, whose data may be intact: fix the cause (see "
        "etcd-mesos-ctl logs), or run etcd-mesos-ctl {command}"
    )
    OPTIONS_KEPT = (
        "etcd is down on {members}, whose options differ from the settings ({said}): if "
        "etcd-mesos-ctl logs shows that the old options are the cause, run etcd-mesos-ctl restart "
        "{member}[, and the same for {others}]"
    )
    OLD_TASKS_HOLD_DATA = (
        "agents have new IDs[, and will delete the data of {members} after --gc_delay]: stop the "
        "old executors now, so that the members can restart with their data ({places})"
    )
    AGENTS_DEACTIVATED = (
        "{members} can be restarted without data loss, but Mesos offers nothing on {hosts}: "
        "reactivate those agents with REACTIVATE_AGENT"
    )
    REVISIONS_LOST = (
        "the cluster has fallen below revision {revision}, which it had reached, so backups have "
        "stopped: [run etcd-mesos-ctl {command}, or ]accept the loss with etcd-mesos-ctl reseed "
        "-member={member}"
    )
    COPY_NEWER = (
        "{holder} has revision {has}, but the best usable copy has only revision {kept}: repair "
        "the newer copy, or accept the loss with etcd-mesos-ctl reseed -member"
    )
    COPY_MAY_BE_NEWER = (
        "{members} provided no snapshot, but may have writes that {seed} lacks: run etcd-mesos-ctl "
        "reseed to continue without those writes"
    )
    NEWER_COPY_UNREADABLE = (
        "{holder} has revision {has} and {member} only {kept}, but it cannot be read ({said}): fix "
        "that, or accept the loss with etcd-mesos-ctl reseed -member={member}"
    )
    MAJORITY_INTACT = "a majority has its data: restarting etcd on {members} first"
    COPY_JUST_LOST = "{members} just exited or became unreachable, and may have the newest data"
    COPY_AWAY = (
        "waiting for {members}, which may have the newest data: start or reconnect {hosts}, or run "
        "etcd-mesos-ctl {command} to continue without that data"
    )
    BACKUP_NEWER = (
        "verifying backup {backup}, whose revision {revision} is newer than any survivor's"
    )
    LOG_NEWER = "the change log has revision {revision}, but {member} has only revision {has}"
    LOG_NOT_READ = (
        "reading the change log, which may have writes that {member} lacks[ (the last attempt "
        "failed: {said})]"
    )
    BACKUP_WITH_LOG = "restoring revision {revision} from backup {backup} and the change log"
    SEED_HAS_WRITES = "{member} remains the seed member, because clients have written to it"
    SEED_MAY_HAVE_WRITES = (
        "{member} remains the seed member, because clients may have written to it[: start its "
        "machine or, if no data can return, run etcd-mesos-ctl declare-dead {arguments}]"
    )
    VOLUME_KEPT = (
        "the volume of {member} is kept, because it may have writes that the cluster lacks"
    )
    VOLUME_MAY_BE_NEEDED = "the volume of {member} is kept until the cluster has quorum"

    # The data of former members
    DATA_LOSS = (
        "the {operation} at {at}[, or an earlier {earlier},] may have lost writes[ after revision "
        "{revision}]: read etcd-mesos-ctl incidents, then run etcd-mesos-ctl acknowledge"
    )
    WRITES_LOST = (
        "{member} had {count:# write|# writes} that this cluster lacks: run etcd-mesos-ctl "
        "lost-writes[ before {until}][ (the upload of its snapshot failed: {said})]"
    )
    WRITES_MAY_BE_LOST = (
        "{member} may have writes that this cluster lacks: run etcd-mesos-ctl lost-writes"
        "[ before {until}][ (the upload of its snapshot failed: {said})]"
    )
    LEFTOVER_AWAITED = (
        "{member} may have writes that this cluster lacks: waiting for {hostname} to return"
    )
    LEFTOVER_NEEDS_ROOM = (
        "{member} may have writes that this cluster lacks: waiting for {hostname} to offer "
        "resources for a task to read its data"
    )
    LEFTOVER_NOT_FOUND = (
        "the data of {member} was not found on {hostname}: looking again until {until}"
    )
    LEFTOVER_RETURNED = "{member} has returned: stopping its etcd, and reading its data"
    LEFTOVER_UNREADABLE = (
        "{member} may have writes that this cluster lacks, but its data on {hostname}[ in {path}] "
        "cannot be read: {said}"
    )
    ONLY_FORMER_MEMBERS_LEFT = (
        "only the former members {members} are left, with revision {revision} of an earlier "
        "cluster: if no current member can return, run etcd-mesos-ctl reseed"
    )
    FORMER_AGENTS_DEACTIVATED = (
        "the former members {members} may have an earlier cluster's data, but Mesos offers nothing "
        "on {hosts}: reactivate those agents with REACTIVATE_AGENT"
    )
    MEMBERS_RECALLED = "only the data of an earlier cluster is left, on {members}"
    LEFTOVER_KEPT = "{member} is kept, because it may have writes that the cluster lacks"
    VOLUME_DOUBTFUL = (
        "the volume of {member} is not destroyed, because {disk} on {hostname} may hold another "
        "owner's data: check what is mounted there"
    )
    AGENTS_REGISTERING = "waiting for Mesos to finish registering {hosts}"
    AGENT_NEEDS_RESTART = (
        "the Mesos master has a wrong list of the reservations on {hostname}, so none is changed "
        "there: restart the Mesos agent on {hostname}"
    )
    DATA_TAKES_ROOM = (
        "{kept}: to make room, delete that data with etcd-mesos-ctl release {arguments}"
    )

    # Rebuilding the record
    REBUILDING_RECORD = "rebuilding the record"
    WAITING_FOR_MEMBER_LIST = (
        "waiting for one of {tasks} to return etcd's member list, which requires quorum[: {said}]"
    )
    SEVERAL_FRAMEWORKS = (
        "several frameworks have tasks of cluster {cluster} ({frameworks}): tear down all but one"
        "[, and list the others in -start-empty (their IDs, in the same order: {origins})]"
    )
    NO_TASKS_TO_REBUILD_FROM = (
        "the record cannot be rebuilt: the Mesos master reports no tasks of cluster {cluster}, and "
        "no sandbox or volume with its data; to use a backup, run etcd-mesos-ctl restore; to start "
        "empty, run etcd-mesos-ctl uninstall {cluster} -without-backup, and then forget {cluster}"
    )
    READING_COPIES = (
        "waiting[ up to {left:.0f} s] to read the data of {members}, which may be the newest[: if "
        "no data can return, run etcd-mesos-ctl restore {source}][: no backup is known, so look "
        "for the data on the agents' disks; if no data can return, run etcd-mesos-ctl uninstall "
        "{cluster} -without-backup, and then forget {cluster}]"
    )
    UNREAD_COPIES_NEED_CONSENT = (
        "the data of {members} cannot be read, and may be the newest: make it reachable, or "
        "continue without it with etcd-mesos-ctl rebuild {flags}"
    )
    COPIES_OUTDATED = (
        "backup {backup} is from a later cluster than the data on the reachable agents: start the "
        "missing agents, or run etcd-mesos-ctl restore"
    )
    EARLIER_CLUSTER_HAS_VOLUMES = (
        "not starting a new cluster, because agents have this cluster's volumes from framework "
        "{frameworks}: to use their data, run etcd-mesos-ctl rebuild; to delete it, run "
        "etcd-mesos-ctl uninstall; to start a cluster beside it, add -start-empty={origins}"
    )
    VOLUME_OWNER_UNKNOWN = (
        "cannot tell whether the volumes of framework {frameworks} are this cluster's: to use "
        "their data, copy it for -restore-from; to start a cluster beside them, add "
        "-start-empty={origins}"
    )
    DATA_HIDDEN = (
        "cannot tell whether agents have this cluster's data, because the Mesos master hides "
        "reservations or tasks: allow the scheduler's principal {acls} in the master's ACLs[; if "
        "it has that permission, run etcd-mesos-ctl restore, or uninstall {cluster} "
        "-without-backup][; if the cluster never had volumes, you can {instead}]"
    )
    RECORD_REBUILT = (
        "rebuilt the record with a cluster size of {size}; no backup had the cluster's settings, "
        "so check them with etcd-mesos-ctl config show"
    )
    RECORD_REBUILT_WITH_SETTINGS = (
        "rebuilt the record with a cluster size of {size}, and the cluster's settings"
    )
    MEMBERS_SHARE_AGENT = (
        "two members run on one agent: run etcd-mesos-ctl config set "
        "single-instance-per-slave=false"
    )
    SAVING_RECORD = "about to save the record"

    # Starting a cluster
    WAITING_FOR_OFFERS = (
        "waiting for offers: there is room for {placed} of {size} members[ ({excluded})]"
    )
    TOO_FEW_OFFERS = (
        "waiting for offers: there was room for only {placed} of {size} members[ ({excluded})]"
    )
    QUOTA_ENDS = (
        "role {role} has only {amount} left in its quota, and Mesos offers all of it on one agent: "
        "raise the quota, or start with -cluster-size=1, then run etcd-mesos-ctl resize {size}"
    )
    BOOTSTRAP_BACKOFF = "waiting before attempt {attempt} to start the cluster"
    WAITING_FOR_MEMBERS = "waiting for the members to serve"
    MEMBERS_APART = (
        "{members} are running but have not connected to each other: open the ports that each "
        "agent offers to the other agents"
    )
    CHECKING_ATTEMPT = (
        "checking whether the members that an earlier scheduler launched have run and left data"
    )
    ATTEMPT_GIVEN_UP = "abandoning this attempt to start the cluster"
    WAITING_FOR_END = "waiting for {members} to stop"
    ALL_MEMBERS_DIED = "all members died, and none was seen serving"
    TOO_FEW_STARTED = (
        "only {started} of {size} members started, and too few of the others can still start"
    )
    START_TIMEOUT = (
        "only {started} of {size} members started within {seconds:g} s (check that agents can "
        "reach the scheduler's -address and -artifact-port)"
    )
    PREVIOUS_ATTEMPT_FAILED = "the previous attempt failed: {because}"

    # Adopting and moving out
    NOT_TAKEN_IN = "the cluster at {urls} has not been adopted yet"
    OUTSIDERS_NOT_FOUND = "the cluster to adopt does not answer: {said}"
    OUTSIDERS_TOO_MANY = (
        "the cluster to adopt has {count} members, but the target size is {size}: adopt it without "
        "-cluster-size (at most 7 members), and resize it afterwards"
    )
    OUTSIDER_LEARNS = "{member} is a learner: promote or remove it first"
    OUTSIDER_ALARMED = (
        "{member} has raised {alarms}, so etcd refuses writes: resolve the alarm first"
    )
    OUTSIDER_TOO_OLD = (
        "{member} runs etcd {runs}, which does not support learners: upgrade it to 3.4 first"
    )
    OUTSIDER_OUT_OF_REACH = (
        "new members would be unable to reach {member} at {url}: change its peer URL with etcdctl "
        "member update"
    )
    OUTSIDERS_SECURE = (
        "the external members use TLS: set -ca-cert-file and -ca-key-file to their CA; if they "
        "use --peer-auto-tls, they have no CA, so migrate with a snapshot instead"
    )
    OUTSIDERS_OPTION = (
        "the external members use {option}={theirs}, but new members would use {given}: set "
        "-etcd-option={option}={theirs}"
    )
    OUTSIDER_REFUSES_PEERS = (
        "a TLS handshake with {member} using a new member's certificate failed ({said}): put both "
        "CAs in -ca-cert-file and in the member's --peer-trusted-ca-file, and run it without "
        "--peer-cert-allowed-cn and --peer-cert-allowed-hostname; if it uses --peer-auto-tls, it "
        "has no CA, so migrate with a snapshot instead"
    )
    ADOPTION_STOPPED = (
        "the adoption has stopped, because {failures} new members in a row failed to join[ "
        "({because})]: check etcd-mesos-ctl logs, the external members' logs, and that peer ports "
        "are open in both directions, then run etcd-mesos-ctl resume"
    )
    OUTSIDERS_TXN_OPS = (
        "the external members use a max-txn-ops of {least} or more, but new members would use "
        "{given}: set -etcd-option=max-txn-ops to match"
    )
    OUTSIDERS_QUOTA = (
        "the quota would shrink from {theirs} to {quota}: raise quota-backend-bytes and set "
        "{limit} to four times the quota, or set -adopt-accept=quota"
    )
    OUTSIDERS_V2_KEYS = (
        "v2 keys would be lost, because new members do not serve the v2 API: copy the keys to v3 "
        "and delete the originals, or set -adopt-accept=v2"
    )
    OUTSIDER_UNMEASURED = (
        "the quota and the v2 keys of {member} cannot be read ({said}), possibly because of "
        "--listen-client-http-urls: check that {quota} is enough and that no client uses the v2 "
        "API, then set -adopt-accept=quota,v2"
    )
    MOVING_IN = "members on Mesos will replace {members}"
    TLS_NOT_ENFORCED = (
        "-ca-cert-file does not enforce TLS yet: new members accept plaintext clients and peers, "
        "like the adopted cluster; to enforce TLS, run etcd-mesos-ctl move-in, then etcd-mesos-ctl "
        "rollout start"
    )
    LAST_OUTSIDER = (
        "{member} still runs outside Mesos, for clients that use the old addresses: switch them to "
        "the new members, then run etcd-mesos-ctl move-in"
    )
    MOVING_OUT = (
        "{members} will be removed once external members have caught up: add each external member "
        "with etcd-mesos-ctl move-out NAME=PEER_URL"
    )
    START_OUTSIDER = "waiting for you to start {member}: etcd-mesos-ctl status shows the command"
    MOVED_OUT = (
        "the cluster has moved out; to start a new cluster with this configuration, run "
        "etcd-mesos-ctl forget {cluster}"
    )

    # Cluster health
    PAUSED = "paused since {since}[ until {until}][: {said}]"
    PHASE_OVER = "about to enter the next phase"
    ALL_MEMBERS_HEALTHY = "{size:the only member is|all # members are} healthy"
    MEMBERS_MISSING = "{serving} of {voters} members are serving[; the target size is {wanted}]"
    NOT_SERVING = "writes have stopped: {serving} of {voters} members agree on a leader"
    SERVING_UNKNOWN = (
        "cannot tell whether etcd accepts writes: {refusing} of {voters} members refuse this "
        "scheduler's requests"
    )
    MEMBERS_UNSEEN = (
        "cannot tell whether etcd accepts writes: this scheduler cannot reach {members}, which "
        "Mesos reports as healthy"
    )
    CHECKING_MEMBERS = "checking whether the members are serving"
    WAITING_FOR_STABLE_LEADER = "waiting for a stable leader"
    NO_PROGRESS = "etcd is not committing writes ({said})"
    ETCD_ACCESS_DENIED = (
        "etcd has authentication enabled and refuses this scheduler ({said}), so member "
        "replacement and backups have stopped: set -etcd-credentials-file to a user with the root "
        "role"
    )
    LIST_OF_OTHER_CLUSTER = "etcd's member list belongs to another cluster ({cluster_id})"
    TERM_FLAPPING = (
        "there were more than {rises} elections within {seconds:g} s, up to term {term}, although "
        "no member started or stopped"
    )
    FINDING = "{said}"
    REFUSED = "{refusal}"
    NOT_DECIDED = "the scheduler has not decided on this step yet"
    OPERATION_IN_PROGRESS = "waiting for {operation} to finish"

    # Member health
    MEMBER_DEAD = "{member} is dead ({state}[: {said}])"
    MEMBER_DECLARED_DEAD = "{member} was declared dead by the operator ({state}[: {said}])"
    MEMBER_NEVER_SERVED = "{member} on {hostname} never served[ at {url}][ ({said})]"
    MEMBER_UNREACHABLE = (
        "{member} is unreachable ({state}[: {said}])[ and does not answer ({answer})]"
    )
    AGENT_UNREACHABLE = "{member} answers, but Mesos cannot reach its agent ({state}[: {said}])"
    MEMBER_UNMANAGED = "{member} still serves, but the agent on {hostname} has a new ID"
    MEMBER_SILENT = "{member} does not answer[ at {url}] ({said})"
    SCHEDULER_PATH_BROKEN = (
        "{member} works with its peers, but the scheduler cannot reach it at {url} ({said}): check "
        "the routes and firewalls between them"
    )
    MEMBER_CATCHING_UP = (
        "{member} is catching up with the leader[: it has received {size} of a snapshot]"
    )
    MEMBER_NOT_REPORTED = "Mesos has not reported on {member} yet[: {because}]"
    MEMBER_LAUNCHING = "{member} is being launched[: {because}]"
    MEMBER_STARTING = "{member} is starting[: {said}][: {because}]"
    PREVIOUS_TASK_FAILED = "its previous task failed ({said})"
    EXECUTOR_SLOW = (
        "its executor has not registered with the agent for over a minute (either the agent is "
        "still fetching the programs, or the executor cannot connect to it: see etcd-mesos-ctl "
        "logs {member})"
    )
    ETCD_SLOW = (
        "its etcd has not served for over a minute[ at {url}][ ({said})]: check the routes and "
        "firewalls to it and its peers, and see etcd-mesos-ctl logs {member} for a slow start"
    )
    VOLUMES_OF_OTHER_ROLE = (
        "{members} cannot be restarted with the existing data, because the volumes are reserved "
        "for role {role}: start the scheduler with -mesos-role={role}"
    )
    MEMORY_RAISED = (
        "{member} was killed for exceeding its memory limit, and was restarted with {raised} MiB "
        "instead of {limit} MiB: raise sandbox-mem-limit with etcd-mesos-ctl config set"
    )
    MEMBER_NOT_PROBED = "{member} has not been probed recently"
    SEED_STARTING = "{member} is starting as the seed member of a new cluster"
    MEMBER_REFUSES = "{member} is alive, but refuses to report its status ({said})"
    MEMBER_DISTRUSTS = (
        "{member} is alive, but certificate verification between it and this scheduler fails "
        "({said})"
    )
    MEMBER_OF_OTHER_CLUSTER = "{member} belongs to another cluster ({cluster_id})"
    MEMBER_IS_LEARNER = "{member} is still a learner"
    MEMBER_WITHOUT_LEADER = "{member} has no leader"
    MEMBER_DISAGREES = "{member} last reported a different leader ({leader}, term {term})"
    MEMBER_BEHIND = "{member} is {count:# entry|# entries} behind"
    MEMBER_STUCK = (
        "{member} has been stuck for over {seconds:g} s[, {count:# entry|# entries} behind]"
    )
    ZONE_MAJORITY = (
        "losing zone {zone} would stop the cluster, because it has {members}: run "
        "etcd-mesos-ctl replace {member} to move a member to zone {other}"
    )
    MANY_OPEN_FILES = (
        "{member} has {count} open files, and accepts at most {limit} connections: look for a "
        "client that leaks them"
    )
    OUT_OF_CONNECTIONS = (
        "{member} has {count} open files and is at its limit of {limit} connections, so new "
        "clients cannot connect: restart the client that leaks them"
    )
    DISK_SLOW = "the disk of {member} on {hostname} is slow[: an fsync takes {milliseconds} ms]"
    LEADER_DISK_SLOW = "moving leadership to {member}, because the leader's disk is slow"
    MEMBER_SLOW = (
        "{member} on {hostname} is much slower than the other members: it takes {milliseconds} ms "
        "to respond"
    )
    LEADER_SLOW = "moving leadership to {member}, because the leader is slow"

    # Corruption
    ALARM_CORRUPT = "etcd has raised CORRUPT[ for {member}] and refuses writes: {remedy}"
    COMPARING_MEMBERS = "comparing the members' data[ (the last attempt failed: {said})]"
    ALARM_DISARMED_SOON = (
        "the alarm will be disarmed once the corrupt member is removed and all others agree"
    )
    ALARM_UNCONFIRMED = "all members have the same data now, so run etcdctl alarm disarm"
    ALARM_NEEDS_OPERATOR = (
        "find the corrupt member with etcdctl endpoint hashkv --cluster, and run etcdctl alarm "
        "disarm once it is replaced"
    )
    NO_MAJORITY_AGREES = (
        "the members' data differs at revision {revision} ({hashes}) and no majority agrees, so "
        "members cannot be added or replaced: find out which data is correct, and remove the other "
        "members with etcdctl member remove"
    )
    NOT_COMPARED = "the members' data cannot be compared, so corruption would go undetected: {said}"
    WAITING_FOR_EQUAL_DATA = "cannot add a member while the members' data differs"
    CORRUPT_DATA_KEPT = (
        "{member} was removed as corrupt; its data is kept on {hostname}[ in {path}] until {until}"
    )
    ONLY_CORRUPT_LEFT = (
        "only corrupt members are left ({members}): accept their data with etcd-mesos-ctl reseed "
        "-member[, or run etcd-mesos-ctl {command}]"
    )

    # Certificates
    CERTIFICATE_REFUSED = (
        "the CA cannot issue a certificate that the other members would accept: {said}"
    )
    AUTHORITY_EXPIRES = (
        "the CA in -ca-cert-file expires at {until}, with all its certificates: renew it, or "
        "switch to a new CA"
    )
    AUTHORITY_EXPIRED = (
        "the CA in -ca-cert-file expired at {until}: start the schedulers with a renewed or new CA"
    )
    LOADED_CA_EXPIRES = (
        "a CA certificate loaded by {members} is valid only until {until}: run etcd-mesos-ctl "
        "rollout start to load the current one"
    )
    CERTIFICATE_NOT_RENEWED = (
        "the certificate of {members} has not been renewed, and is valid only until {until}"
    )
    REVOCATION_IGNORED = (
        "revoked certificates are not rejected by {members}: run etcd-mesos-ctl rollout start"
    )
    MEMBER_EXPIRED = "{member} uses a certificate that expired at {until}"
    CLIENTS_LOCKED_OUT = "clients cannot connect, because the members' certificates have expired"
    RENEWING_CERTIFICATE = "trying to renew the certificate of {member} without a restart"
    RESTARTING_EXPIRED = "restarting {member} with its data and valid certificates"
    EXPIRY_UNCONFIRMED = (
        "members with expired certificates are not restarted, because {members} may still serve "
        "clients and need their votes"
    )
    RESTART_INTERRUPTS_CLIENTS = (
        "{member} needs a restart to load valid certificates, which interrupts the clients without "
        "TLS: run etcd-mesos-ctl restart {member} to allow that"
    )
    EXPIRED_BEFORE_RESEED = "no reseed begins until the certificates of {members} are valid again"
    PROXY_CERTIFICATE_EXPIRES = (
        "{count:# proxy reports|# proxies report} a certificate that expires soon ({host} at "
        "{until}): renew it with etcd-mesos-ctl client-cert"
    )
    PROXY_CERTIFICATE_EXPIRED = (
        "{count:# proxy reports|# proxies report} an expired certificate ({host} since {until}), "
        "so applications there cannot connect: renew it with etcd-mesos-ctl client-cert"
    )
    MASTER_CLOCK_DIFFERS = (
        "this scheduler's clock is {seconds:.0f} s {said} the Mesos master's, so the times of "
        "backups and events may be wrong: correct the wrong clock"
    )
    CLOCKS_DIFFER = (
        "the clocks of this scheduler and of the agent of {member} differ by {seconds:.0f} s: "
        "correct the wrong one"
    )

    # etcd versions
    ETCD_TOO_OLD = (
        "no member can be launched: etcd {given} (-etcd-bin) is too old for a cluster of version "
        "{version}; start the scheduler with etcd {version}"
    )
    ETCD_LOSES_WRITES = (
        "etcd {given} can lose acknowledged writes, so no cluster starts on it or moves to it; "
        "start the scheduler with etcd 3.5.3 or newer (-etcd-bin)"
    )
    ETCD_TOO_NEW = (
        "no member can be launched: etcd {given} (-etcd-bin) is too new to join {member}, which "
        "runs {runs}; start the scheduler with etcd {version} first"
    )
    ETCD_UPGRADE_FIRST = (
        "no member can be launched: etcd {given} (-etcd-bin) cannot join {member}, which runs "
        "{runs}; upgrade all members to {version} or newer first"
    )
    ETCD_V2_KEYS = (
        "no member can be launched: etcd {given} (-etcd-bin) needs an empty v2 store, but the "
        "check failed on {member} ({said}); start the scheduler with etcd {runs}, then take a "
        "backup and restore it, which drops all v2 keys (further writes are enough to drop a "
        "request from the log)"
    )
    ETCD_MIX_UNCONFIRMED = (
        "no member can be launched: authentication is enabled, and 3.4 members would store new "
        "passwords as empty once etcd {given} (-etcd-bin) joins; start the scheduler with etcd "
        "3.4, or confirm with -allow-mixed-versions (in a running cluster: etcd-mesos-ctl "
        "config set allow-mixed-versions=true) and set no passwords until all members run 3.5"
    )
    OLD_TOKENS_HANG = (
        "clients that logged in before the reseed or restore at {at} may hang, because etcd does "
        "not refuse their tokens: restart those clients"
    )
    ETCD_VERSIONS_MIXED = (
        "etcd 3.4 ({old}) and 3.5 ({new}) are mixed, so the 3.4 members store new passwords as "
        "empty: do not add users or change passwords until all members run the same version"
    )
    ETCD_LOG_OLD = (
        "no member can be launched: etcd {given} (-etcd-bin) cannot read entries that etcd 3.5 "
        "left in the log of {member} ({said}); run the scheduler with etcd {runs} until they are "
        "gone"
    )
    ETCD_LOG_UNKNOWN = (
        "no member can be launched: the executor of {member} has not checked yet whether etcd "
        "{given} (-etcd-bin) can read its log"
    )
    ETCD_OF_THE_DATA = (
        "{members} exited, and a restart with etcd {given} (-etcd-bin) could not be undone: "
        "start the scheduler with etcd {ran}, then start a rollout"
    )

    # Backups
    BACKUP_FAILED = "{failures:the last backup|the last # backups} failed: {said}"
    BACKUP_CHECK_FAILED = "the newest backup failed its check: {said}"
    BACKUPS_NOT_CHECKED = "the backups cannot be checked: {said}"
    DRILL_FAILED = "backup {backup} {said}[; the last one that passed a drill is {passed}]"
    DRILL_NOT_RUN = (
        "backups are not tested, because the restore drill cannot be run ({said}): fix the cause, "
        "or run etcd-mesos-ctl config set backup-drill-interval=0"
    )
    LOG_BEHIND = "writes since {since} may not be in the change log[: {said}]"
    OLD_BACKUPS_KEPT = "old backups cannot be deleted: {said}"
    BACKUP_TARGET_CHANGED = (
        "this scheduler has another backup target than the cluster, and deletes no backups: "
        "restart it with {flags}, or confirm the move with etcd-mesos-ctl acknowledge "
        "backup_target"
    )
    BACKUPS_STOPPED = (
        "backups have stopped, because this scheduler has no backup target: restart it with "
        "{flags}, or accept that with etcd-mesos-ctl acknowledge backup_target"
    )
    BACKUPS_NOT_CONFIGURED = (
        "waiting because the cluster's backups may have newer data, which this scheduler cannot "
        "read: restart it with {flags}, or run etcd-mesos-ctl acknowledge backup_target to "
        "continue without them"
    )

    # Replacements and rollouts
    MEMBER_CORRUPT = "the data of {member} differs from that of the others"
    MEMBER_IS_ABANDONED_SEED = "{member} has the seed of an abandoned reseed, with clients' writes"
    MEMBER_NOT_IN_QUORUM = "{member} was not part of the quorum for {seconds:g} s"
    MEMBER_TIMEOUT = "{member} was unreachable for {seconds:g} s"
    MEMBER_START_TIMEOUT = "{member} did not serve within {seconds:g} s"
    LEARNER_TIMEOUT = "{member} did not catch up within {seconds:g} s"
    LEARNER_NOT_NEEDED = "{member} is no longer needed"
    MEMBER_TO_REPLACE = "{member} will be replaced, because {said}"
    MEMBER_TO_RESTART = "{member} will be restarted with its data, because {said}"
    ROLLING = "the rollout has yet to update {members}"
    ROLLOUT_NEEDS_BACKUP = (
        "{member} cannot be updated while backups are failing: fix the backups, or continue with "
        "etcd-mesos-ctl rollout start -without-backup"
    )
    MEMBERS_OUTDATED = (
        "the settings call for an update of {members} ({said}): {command}, or correct them"
    )
    ROLLOUT_REQUIRES_TLS = (
        "the rollout ends with TLS required, which locks out clients without a certificate"
        "[, including {count:# known proxy|# known proxies} (on {hosts})]: "
        "to let them connect, start the schedulers with -tls-optional"
    )
    ROLLOUT_DISABLES_TLS = (
        "the rollout ends without TLS, which locks out clients that use it: "
        "to let them connect, start the schedulers with the CA and -tls-optional"
    )
    MEMBER_MISPLACED = "{member} violates {said}: run etcd-mesos-ctl replace {member}"
    SETTINGS_DIFFER = (
        "some of this scheduler's flags are not in effect, because the record has other values: "
        "remove them and restart it, or use them with etcd-mesos-ctl config set {flags}"
    )
    UP_TO_DATE = "no member differs from the current flags"
    ROLLOUT_PAUSED = "the rollout is paused: run etcd-mesos-ctl rollout resume to continue"
    ROLLOUT_STOPPED = (
        "the rollout has stopped, because {said}: run etcd-mesos-ctl rollout start to retry, or "
        "rollout undo"
    )
    MEMBERS_TOO_MANY = "the cluster is shrinking to {size:one member|# members}"
    LEARNER_CAUGHT_UP = "{member} has caught up"
    NEVER_STARTED = "member {id} was added but never started"
    REMOVED_BY_OTHERS = "{member} was removed from etcd by another client"

    # Adding and removing members
    ADDING_LEARNER = "adding {member} as a learner[ (last error: {said})]"
    PROMOTING_LEARNER = "promoting {member}[ (last error: {said})]"
    REMOVING_MEMBER = "removing {member}[ (last error: {said})]"
    WAITING_FOR_LEARNER = "waiting for {member} to catch up[ (last error: {said})]"
    FOREIGN_MEMBERS = (
        "etcd lists members that this scheduler did not add: remove {members} with etcdctl member "
        "remove"
    )
    FOREIGN_VOTER_MISSING = (
        "{member} has no quorum without {members}, which this scheduler did not add: start that "
        "member, or drop it with etcd-mesos-ctl reseed"
    )
    WAITING_FOR_OTHER_ETCD = "waiting for the scheduler to be started with another etcd version"
    WAITING_FOR_LARGER_QUOTA = "waiting for the scheduler to be started with a larger quota"
    WAITING_FOR_OTHERS = "waiting for {members} to serve before another member is added"
    MEMBER_BACKOFF = (
        "waiting before adding another member, because {failures:the last one|the last #} failed"
    )
    ADDING_MEMBER_SOON = "about to add a member"
    WAITING_FOR_OTHER_AGENT = "waiting for an offer from a better agent than {hosts}"
    WAITING_FOR_ROOM = "waiting for an offer with room for a member[ ({excluded})]"
    WAITING_FOR_OLD_TASKS = (
        "waiting for {tasks} to stop, or for an offer with room for a member[ ({excluded})]"
    )
    WAITING_FOR_NEW_LEADER = "waiting for etcd to elect a new leader"
    DRAINING_CLIENTS = "proxies are moving their clients off {member}"
    WAITING_FOR_PROXIES = (
        "proxies need up to a minute to find this scheduler, and then move their clients off "
        "{member}"
    )
    WAITING_FOR_BACKUP = "waiting for a backup before {member} is stopped"
    REMOVAL_UNSAFE = "{members} cannot be replaced: the remaining members would have no quorum"
    ETCD_REFUSED = "the last request to etcd failed: {said}"

    # The quota and defragmentation
    QUOTA_NEARLY_REACHED = (
        "the database of {member} uses {size}, {percent} % of its quota of {quota}, and {outlook} "
        "(defragmenting would free {free})"
    )
    ALARM_NOSPACE = "{member} has raised NOSPACE, so etcd refuses writes: {remedy}"
    QUOTA_TOO_SMALL = (
        "no member can be launched: the database of {member} ({size}) exceeds the quota of new "
        "members ({quota}), so etcd would refuse all writes; set a larger "
        "quota-backend-bytes, and set {limit} to at least four times the quota"
    )
    NO_ROOM_TO_RESEED = (
        "a reseed may not fit on the disk of {member}, which has room for a database of {most}, "
        "not {size}: roll out {limit} or more"
    )
    FULL_SOON = "will be full in {left} at the current rate"
    NO_GROWTH = "is not growing"
    GROWTH_UNKNOWN = "its growth has not been measured yet"
    DEFRAG_BEGUN_EARLY = (
        "freeing space before the quota is reached: members with free pages will be defragmented "
        "one by one, without compacting history"
    )
    DEFRAG_ADVISED = (
        "[defragmentation must wait ({blocker}); then ]"
        "run etcd-mesos-ctl defrag to free space and disarm the alarm[ (last attempt: {because})]"
    )
    DEFRAG_BEGUN = "freeing space: {members} will be defragmented, one after the other"
    DEFRAGMENTING = "{member} is being defragmented[; remaining: {members}]"
    WAITING_TO_DEFRAGMENT = "waiting for all members to answer before defragmenting[ {members}]"
    DISARMING_ALARM = "freeing space: disarming {alarm}"
    MEMBER_DEFRAGMENTED = "{member} freed {freed}: its database went from {before} to {after}"
    MEMBER_GREW = (
        "{member} freed no space: its database grew from {before} to {after}, which includes any "
        "new writes"
    )
    DEFRAG_DONE = (
        "defragmentation freed {freed} in total[; {alarm} is disarmed, and etcd accepts writes "
        "again]"
    )
    DEFRAG_FAILED = "defragmenting {member} failed: {said}"
    DEFRAG_GIVEN_UP = "defragmentation was abandoned: {because}"
    QUOTA_STILL_REACHED = (
        "{member} still uses {size} of its quota of {quota}: delete keys (etcd still allows "
        "deletes), then run etcd-mesos-ctl defrag again"
    )
    MEMBERSHIP_CHANGING = "a member is being added, promoted or removed"
    NOT_ALL_HEALTHY = "not all {size} members serve and agree on one leader"

    # Closing and reopening
    STOPPING_WRITES = "closing: stopping all writes[ ({said})]"
    STORING_LAST_WRITES = (
        "closing: writes have stopped at revision {revision}; storing the rest of the change log[ "
        "and a new backup, because {backup}][ ({said})]"
    )
    CLUSTER_CLOSED = (
        "closed at revision {revision} since {since}: the backup target has every write, and "
        "clients can only read; etcd-mesos-ctl reopen allows writes again[ ({said})]"
    )
    REMOVING_CLOSED_MARK = (
        "reopening: removing the closed mark at the backup target[ ({said}); reopen -force skips "
        "this step]"
    )
    ALLOWING_WRITES = "reopening: allowing writes again[ ({said})]"
    CLOSING_ALARM_LEFT = (
        "etcd refuses writes, because it still has the alarm of a closed cluster[, which the "
        "scheduler cannot disarm ({said}): run etcdctl alarm disarm as root]"
    )
    CLOSING_NEEDS_QUORUM = "no quorum is known to serve, so the final revision cannot be verified"

    # Quorum loss and reseeds
    QUORUM_LOST = "no quorum: the scheduler has been unable to write since {since}"
    MESOS_TO_REPORT = (
        "Mesos still reports {members} as running; by default it needs up to 90 s to notice a lost "
        "machine, and only then does -reseed-timeout start"
    )
    QUORUM_NOT_LOST = "quorum is not lost"
    QUORUM_NOT_KNOWN_LOST = (
        "quorum loss is not confirmed yet: there may still be a leader, or Mesos reports a "
        "majority of the members as healthy"
    )
    NO_RESTORE_TOOL = (
        "this scheduler has no etcdutl (etcdctl before etcd 3.5), so it cannot restore a snapshot"
    )
    WAITING_FOR_OWN_DATA = (
        "waiting for resources on {hosts} to restart {members} with the existing data ({left:.0f} "
        "s left)"
    )
    WAITING_FOR_RESTARTED = (
        "restarted {members} with the existing data, and waiting for a quorum ({left:.0f} s left)"
    )
    ADDRESS_CHANGED = "{member} cannot rejoin, because its address changed from {old} to {new}"
    TOO_LITTLE_OFFERED = "{hostname} does not offer what {member} needs: {lacking}"
    OUTSIDERS_VOTE = (
        "the scheduler cannot stop external members, and {members} may still be serving: either "
        "restart them, or stop them permanently and run etcd-mesos-ctl declare-dead {arguments}; "
        "keep their data directories, which may have writes that a reseed loses"
    )
    NO_SURVIVOR = (
        "no surviving member is reachable through Mesos[: if they are all dead, run etcd-mesos-ctl "
        "declare-dead {arguments}][: etcd may still run on {hosts}, so check their agents]"
    )
    AUTO_RESEED_DISABLED = (
        "waiting for you to[ reconnect {members} or, if they are off for good, to] run "
        "etcd-mesos-ctl reseed, because -auto-reseed=false is set"
    )
    ONLY_LEARNERS_LEFT = "only the learner {members} is left, and it may lack most of the data"
    LEARNERS_NEED_CONSENT = (
        "only the learner {members} is left, and it may lack most of the data: run etcd-mesos-ctl "
        "reseed to use it, or etcd-mesos-ctl restore to use a backup[ (this follows {said})]"
    )
    SECOND_CLUSTER_POSSIBLE = (
        "waiting for you to reconnect {members}, which may still be serving, or, if they are off "
        "for good, to run etcd-mesos-ctl reseed"
    )
    RECONNECT_FIRST = (
        "first start or reconnect {hosts}: a reseed or restore would lose the writes that only "
        "{members} have[, including any after revision {revision}]"
    )
    BACKUPS_UNREADABLE = (
        "waiting for the backup target, which may have newer data[ ({said})]: run etcd-mesos-ctl "
        "reseed to continue without it"
    )
    MESOS_STILL_VOUCHES = "waiting for Mesos to report {members} as lost"
    RESEED_BACKOFF = "waiting to reseed again after {said} ({left:.0f} s left)"
    RESEED_TIMEOUT = (
        "a new cluster will be started from the best survivor in {left:.0f} s (-reseed-timeout)[; "
        "waiting because {members} cannot be reached and may still be serving]"
    )
    RESEEDING_SOON = "about to start a new cluster from the best survivor"
    TOO_MANY_DEAD = "too many members are dead to form a quorum"
    TOO_MANY_READDRESSED = "no quorum is possible after the address of {members} changed"
    RESEED_TIMEOUT_OVER = "quorum was lost for {seconds:g} s"
    RESEEDING = "reseeding (generation {generation}), because {said}"
    RESEED_ABANDONED = "abandoning the reseed, because {said}"
    WAITING_FOR_SNAPSHOTS = "waiting for a snapshot of {members}"
    HOLDING_SOON = "about to stop etcd on the survivors"
    WAITING_FOR_HOLD = "waiting for {members} to confirm that etcd is stopped"
    WAITING_FOR_COPY = "waiting for {member} to make a snapshot from a copy of its data"
    WAITING_FOR_EXTENSION = (
        "waiting for {member} to add the change log to its snapshot[, up to revision {revision}]"
    )
    WAITING_FOR_SEED = "waiting for {member} to serve as the seed member"
    WAITING_FOR_RELEASE = "waiting for {members} to restart etcd with the original data"
    SEED_FAILED = "{member} {said}"
    NO_SECOND_CLUSTER = "the old members cannot form a second cluster"
    MEMBERS_MAY_SERVE = "{members} cannot be reached and may still be serving"
    OLD_MEMBERS_MAY_SERVE = "the old members may serve as a second cluster until they are stopped"
    SEED_SILENT = "the seed member has not answered as a new cluster yet[ at {url}][ ({said})]"
    SEED_NOT_LEADING = "the seed member has not become the leader yet"
    SEED_LIST_UNKNOWN = "the seed member has not returned its member list yet"
    SEED_LISTS_OTHERS = "the seed member lists other members: remove them with etcdctl"
    SEED_COMMITS_NOTHING = "the seed member has not committed a write yet ({said})"

    # Restores
    ALL_MEMBERS_GONE = "every member is gone"
    RESTORE_NOT_AUTOMATIC = (
        "waiting for you to run etcd-mesos-ctl restore[ with {source}, because no backup is known]"
    )
    RESTORE_FAILED_BEFORE = (
        "waiting for you to run etcd-mesos-ctl restore, because the last restore failed"
    )
    LOST_AGAIN = (
        "waiting for you to run etcd-mesos-ctl restore, because the cluster was lost again soon "
        "after a restore"
    )
    RESTORING_SOON = "about to restore the cluster from a backup"
    DATA_LEFT_BEHIND = "copy the members' data now, before it is deleted: {places}"
    DISKS_MAY_BE_NEWER = (
        "the agents' disks[, at least on {hosts},] may have newer data than any backup: before a "
        "restore or an empty start, look for data/etcd-N in their sandboxes and volumes, and copy "
        "it[; to search for it again, run etcd-mesos-ctl {command}]"
    )
    DATA_DAMAGED = "the data of {members} is damaged, so etcd cannot start"
    DATA_GONE = "the data of {members} was not found"
    LOOKING_FOR_DATA = "looking again for the data of {members}"
    DATA_MAY_TURN_UP = "waiting for the data of {members}, which may turn up ({left:.0f} s left)"
    DATA_IS_BACK = (
        "the data of {members} is back, and may be newer than the backup: to restart the cluster "
        "with it, run etcd-mesos-ctl restore -cancel"
    )
    NEWEST_BACKUP = "the newest backup is {backup}, revision {revision}, in {target}"
    NEWEST_BACKUP_OF_SURVIVOR = (
        "the newest backup is {backup}, revision {revision}, taken from a survivor without quorum, "
        "in {target}"
    )
    NO_BACKUP = "there is no backup in {target}"
    BACKUPS_NOT_READ = "the list of backups has not been read yet[ ({said})]"
    BACKUPS_MISSING = (
        "{said}: repair the target, or name another backup with etcd-mesos-ctl restore BACKUP "
        "-at=end"
    )
    RESTORING = "restoring from {source}, because {said}"
    RESTORE_BACKOFF = "retrying the restore in {left:.0f} s (attempt {attempt})"
    CHECKING_BACKUP = "locating and verifying the backup"
    BACKUP_TOO_NEW = (
        "{backup} was taken from etcd {taken}, and etcd {given} (-etcd-bin) is too old to restore "
        "it: start the scheduler with etcd {version} or newer"
    )
    BACKUP_TOO_LARGE = (
        "{backup} ({size}) exceeds the quota of new members ({quota}): set a "
        "larger quota-backend-bytes, and set {limit} to at least four times the quota"
    )
    BACKUP_SOUND = "{backup} at revision {revision} passed verification"
    WAITING_FOR_FETCH = "waiting for {member} to fetch {backup} at revision {revision}[ ({said})]"
    WAITING_FOR_RESTORED = "waiting for {member} to serve {backup} at revision {revision}"
    SET_BACK_SOON = "about to restore {source} over the running cluster"
    BACKING_UP_FIRST = "taking an undo backup before the restore"
    SETTING_BACK = "restoring {backup} at revision {revision} over the running cluster"
    RESTORE_GIVEN_UP = (
        "the restore from {source} was abandoned: {said}; run etcd-mesos-ctl restore to retry or "
        "to choose another backup (with -at=end, to include its change log)"
    )

    # Uninstalling
    UNINSTALLING = "uninstalling the cluster: waiting for {tasks} to stop"
    TASKS_UNREACHABLE = (
        "uninstalling the cluster: waiting for agents {agents}, where {tasks} may still run: bring "
        "the agents back, or mark them gone in Mesos if they will never return; if Mesos no longer "
        "knows an agent, stop its member yourself and run etcd-mesos-ctl declare-dead for it"
    )
    DESTROYING_VOLUMES = (
        "uninstalling the cluster: waiting for {hosts} to offer the volumes of {members}, which "
        "will be destroyed"
    )
    REMOVING_FRAMEWORK = "uninstalling the cluster: waiting for Mesos to remove the framework"
    SAVING_LAST_WRITES = (
        "uninstalling the cluster: stopping writes, and backing up the last ones[ ({said}: to "
        "cancel, run etcd-mesos-ctl reopen; to give them up, run uninstall {cluster} "
        "-without-backup)]"
    )
    UNINSTALLED = (
        "cluster {cluster} is uninstalled; to start a new cluster with this configuration, run "
        "etcd-mesos-ctl forget {cluster}"
    )
    MEMBERS_NOT_STOPPED = (
        "{members} may still be running, out of Mesos' control: stop their executors and etcd on "
        "{hosts} yourself"
    )
    VOLUMES_ABANDONED = (
        "these volumes were not destroyed, and may still hold data: {volumes}; once their agents "
        "are registered and active, run etcd-mesos-ctl uninstall again"
    )
    VOLUME_ON_GONE_AGENT = (
        "volume {volume} was not destroyed, because its agent was marked gone: it may still hold "
        "data, and will be destroyed only if that machine offers it again"
    )

    def __str__(self) -> str:
        """Return the code as programs see it: its name in lower case."""
        return self.name.lower()


type Detail = str | float | tuple[str, ...] | tuple[Reason, ...]


@frozen(init=False)
class Reason:
    """A reason is a code with its details, such as a member's name or etcd's error message."""

    code: Code
    about: Mapping[str, Any]

    def __init__(self, code: Code, **about: Detail) -> None:
        self.__attrs_init__(code, about)

    def __str__(self) -> str:
        return _render_template(self.code.value, self.about)

    def to_json(self) -> dict[str, Any]:
        """Return the reason as /stats shows it.  Empty details are left out, but zeros are kept."""
        about = {
            name: _detail_to_json(value)
            for name, value in self.about.items()
            if value or value == 0
        }
        return {"reason": str(self.code), "text": str(self), "about": about}


def _detail_to_json(value: Any) -> Any:
    """Convert the detail `value` to JSON types."""
    if isinstance(value, tuple):
        return [_detail_to_json(item) for item in value]
    return value.to_json() if isinstance(value, Reason) else value


def task_status_reason(code: Code, member: str, status: TaskStatus, **about: str) -> Reason:
    """Return a reason with the state of the member's task, and the cause that Mesos gives."""
    return Reason(code, member=member, state=status.state.value, said=status.cause, **about)


def member_death_reason(member: str, status: TaskStatus) -> Reason:
    """Return the reason that `member` has died, or was declared dead by the operator."""
    declared = status.state is TaskState.GONE_BY_OPERATOR
    return task_status_reason(
        Code.MEMBER_DECLARED_DEAD if declared else Code.MEMBER_DEAD, member, status
    )


def refusal(text: str) -> Reason:
    """Return a generic reason for refusing a request, for cases that need no code of their own."""
    return Reason(Code.REFUSED, refusal=text)


def mebibytes(size_bytes: int) -> str:
    """Format a number of bytes in MiB, such as "1.5 MiB"."""
    return f"{size_bytes / (1024 * 1024):.1f} MiB"


def join_reasons(reasons: Iterable[Reason]) -> str:
    """Join the texts of `reasons` into one line, even if a quoted message has several lines."""
    return " ".join("; ".join(map(str, reasons)).split())


def text_with_placeholders(
    code: Code, mark: Callable[[str], str], *, optional_parts: bool = True
) -> str:
    """Return the text of `code` for documentation, with placeholders instead of details.

    `mark` turns a detail's name into its placeholder.  Counts use their plural form.
    """
    text = code.value
    if not optional_parts:
        text = re.sub(r"\[[^]]*\]", "", text)  # Drop each "[optional part]".
    # Replace "{count:singular|plural}" with the plural, in which "#" stands for the count.
    text = re.sub(
        r"\{(\w+):[^}|]*\|([^}]*)\}", lambda match: match[2].replace("#", mark(match[1])), text
    )
    text = re.sub(r"[][]", "", text)  # Drop the brackets of the remaining optional parts.
    return re.sub(r"\{(\w+)[^}]*\}", lambda match: mark(match[1]), text)


_PART = re.compile(r"\[([^]]*)\]|[^[]+")
_DETAIL = re.compile(r"\{(\w+)(?::([^}]*))?\}")


def _render_template(text: str, about: Mapping[str, Any]) -> str:
    """Fill the template `text` with the details in `about`.

    An optional part, in brackets, is left out unless all its details are present and not empty.
    """

    def render_part(match: re.Match[str]) -> str:
        # The text inside [brackets], or None for a part outside them.
        optional = match[1]
        if optional is None:
            return _DETAIL.sub(render_detail, match[0])
        complete = all(about.get(name) for name, _ in _DETAIL.findall(optional))
        return _DETAIL.sub(render_detail, optional) if complete else ""

    def render_detail(match: re.Match[str]) -> str:
        # Do not raise for a missing detail: during an outage, an incomplete text still helps.
        name, form = match.groups(default="")
        return _format_detail(about[name], form) if name in about else "unknown"

    return _PART.sub(render_part, text)


def _format_detail(value: Any, form: str) -> str:
    """Format the detail `value`.  `form` is a format spec, or "singular|plural" for a count."""
    if isinstance(value, tuple):
        return ", ".join(map(str, value))
    if "|" in form:
        singular, _, plural = form.partition("|")
        return (singular if value == 1 else plural).replace("#", str(value))
    return format(value, form)
