# Adopting a cluster, or moving it out.  The actions are in etcdmesos/cluster/migration/decisions.py.
# `make statecharts` generates move.md from this file.
name: move
about: >
  The scheduler can adopt a running cluster (`-adopt`) or move its cluster out (`etcd-mesos-ctl
  move-out`).  In both cases it replaces one member at a time, as in any other replacement.  The new
  member joins as a learner, catches up, and is promoted before an old member leaves.  The leader leaves
  last.  The scheduler cannot start or stop external members.

initial: none

states:
  none: All members run on Mesos, or no cluster has been adopted yet.
  in: External members are being replaced with members on Mesos.  The last external member stays until the operator confirms.
  finishing: The last external member is also being replaced.
  out: One member on Mesos is removed for each external member that has caught up.

events:
  adopted: The scheduler has found a running cluster that meets all preconditions for adoption.
  move_in_accepted: The operator asks to move all members to Mesos.
  move_out_accepted: The operator asks to move all members out.
  external_member_invited: The operator will start another external member.
  all_members_on_mesos: No external member is left.
  all_members_external: No member is left on Mesos.

transitions:
  - {trigger: adopted, source: none, dest: in, before: save_adopted_cluster, why: "the scheduler now manages this cluster, and never bootstraps an empty one in its place"}
  - {trigger: move_in_accepted, source: [in, finishing, out], dest: finishing, before: clear_invitation, why: "the members on Mesos stay, and the external members leave"}
  - {trigger: move_out_accepted, source: none, dest: out, before: begin_move_out, why: the members on Mesos keep serving until external members replace them}
  - {trigger: move_out_accepted, source: [in, finishing, out], dest: out, why: "this also cancels an adoption, as long as an external member is left"}
  - {trigger: external_member_invited, source: out, before: save_invitation, why: the member is added to etcd's member list as soon as no other change is in progress}
  - {trigger: all_members_on_mesos, source: [in, finishing], dest: none, why: the operator can now stop the external etcd processes}
  - {trigger: all_members_external, source: out, before: begin_uninstall, why: "the framework is removed because it has no tasks left, but its record stays until the operator deletes it"}

impossible:
  - {trigger: adopted, source: [in, finishing, out], why: a scheduler adopts only one cluster}
  - {trigger: move_in_accepted, source: none, why: "there are no external members, so the request is rejected before it reaches this chart"}
  - {trigger: external_member_invited, source: [none, in, finishing], why: a request to add an external member always starts a move-out first}
  - {trigger: all_members_on_mesos, source: [none, out], why: "this is checked only during an adoption, because a move-out starts with no external members"}
  - {trigger: all_members_external, source: [none, in, finishing], why: "this is checked only during a move-out, because an adoption starts with no members on Mesos"}
