# A member's life cycle.  The conditions and actions are in etcdmesos/cluster/steps/member_steps.py.
# `make statecharts` generates member.md from this file.
name: member
about: >
  This chart describes the intended state of one member, as saved in the record.  It does not describe the
  member's health.  The members of a new cluster are launched together.  Later members are first added to
  etcd's member list as learners.  If a member's task stops, the member may restart with its data in a new
  task.  A removed member is deleted from the record, and its name and data are never reused.

initial: adding

states:
  adding: The member is being added to etcd's member list, and has no task yet.
  launching: The member's task may have been launched, but has not reported a status yet.
  joining: The executor has reported that the member is starting.
  voter: The member is a voter in the cluster.
  removing: The member is being stopped, and removed from etcd's member list if it is listed.

events:
  launched: The member's task was added to the record, and is launched after the record is saved.
  started: The executor reports that the member is starting or running.
  restarted: The member's task has stopped, and a new task on the same agent takes over its data.
  seen_voting: The member is serving as a voter, or etcd lists it as a voter.
  seeded: A reseed or restore has made this member the only member of the cluster.
  removal_begun: The scheduler has decided to remove the member.
  removal_given_up: The member is serving again, or the cluster would lose quorum without it.

transitions:
  - {trigger: launched, source: adding, dest: launching, why: "the learner is now in etcd's member list, or the cluster is new and has no list yet"}
  - {trigger: started, source: launching, dest: joining, why: the executor has reported a status}
  - {trigger: restarted, source: [joining, voter], why: "the member keeps its identity, so etcd's member list does not change"}
  - {trigger: restarted, source: removing, dest: voter, conditions: has_id, why: "its vote may be needed, even to remove another member (etcd exits if this member was already removed)"}
  - {trigger: restarted, source: removing, dest: joining, why: the member was never seen serving}
  - {trigger: seen_voting, source: [launching, joining, voter], dest: voter, before: make_voter, why: the member counts towards the quorum}
  - {trigger: seeded, source: [launching, joining, voter, removing], dest: voter, before: make_voter, why: the seed member is the new cluster's only voter}
  - {trigger: removal_begun, source: [adding, launching, joining, voter], dest: removing, why: the removal is saved before the scheduler calls etcd or kills the task}
  - {trigger: removal_given_up, source: removing, dest: voter, conditions: has_id, why: the member remains a voter}
  - {trigger: removal_given_up, source: removing, dest: joining, why: the member was never seen serving}

ignored:
  - {trigger: started, source: [joining, voter, removing], why: executors report more than once}
  - {trigger: seen_voting, source: removing, why: only etcd's member list determines whether the member stays}
  - {trigger: removal_begun, source: removing, why: the member is already being removed}

impossible:
  - {trigger: launched, source: [launching, joining, voter, removing], why: a member starts without data only once}
  - {trigger: restarted, source: [adding, launching], why: the member has no data yet}
  - {trigger: [started, seen_voting, seeded], source: adding, why: the member has no task yet}
  - {trigger: removal_given_up, source: [adding, launching, joining, voter], why: the member is not being removed}
