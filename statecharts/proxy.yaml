name: proxy
about: >
  Clients connect to the front, and the proxy keeps the front pointed at the members that serve.
  The tcp front is part of the proxy.  Any other front is an etcd process, which the proxy restarts.
initial: waiting

invariants:
  - A new front starts only after the previous process has been reaped.
  - The front forwards requests only to the current members of the current cluster.
  - The tcp front closes the connections to a current member only while another member serves.

states:
  waiting: No front is running.
  forwarding: The tcp front is listening.
  serving: An etcd front is running or starting.
  stopping: The front has been signalled to stop.
  ended: The front has stopped, and the proxy exits.

final: [ended]

events:
  cluster_found: The cluster was found.
  cluster_not_found: The proxy could not locate the cluster.
  find_cluster_failed: The cluster lookup failed with an error.
  front_started: The front's process has started.
  start_front_failed: The front could not be started.
  front_exited: The front has exited and was reaped.
  front_checked: A health check through the front has passed or failed.
  check_front_failed: The health check could not be run.
  member_checked: A member has passed or failed the proxy's check.
  check_member_failed: The member's check could not be run.
  member_disconnected: A member has closed the connection of its checks.
  demand_changed: The clients of the tcp front have come, gone, or begun or ceased to wait.
  routes_set: The tcp front has applied new routes.
  stop_asked: The proxy was asked to exit.

transitions:
  - {trigger: cluster_found, source: &alive [waiting, forwarding, serving, stopping], before: handle_cluster_found, why: the front must follow the cluster}
  - {trigger: [cluster_not_found, find_cluster_failed], source: *alive, before: handle_cluster_not_found, why: operators need to know what the proxy is waiting for}
  - {trigger: [front_exited, start_front_failed], source: serving, dest: waiting, before: handle_front_failure, why: "the front failed unexpectedly, and may fail again"}
  - {trigger: [front_exited, start_front_failed], source: stopping, dest: waiting, before: handle_front_stopped, why: the address is free for the next front}
  - {trigger: [front_checked, check_front_failed], source: serving, before: handle_front_checked, why: an unresponsive front must be restarted}
  - {trigger: [member_checked, check_member_failed], source: *alive, before: handle_member_checked, why: a member can lose its leader while no scheduler is running}
  - {trigger: member_disconnected, source: *alive, before: handle_member_disconnected, why: its process may have exited}
  - {trigger: demand_changed, source: *alive, before: handle_demand_changed, why: only what clients use is checked often}
  - {trigger: routes_set, source: forwarding, before: handle_routes_set, why: only changes are sent to the front}
  - {trigger: stop_asked, source: *alive, before: handle_stop_asked, why: the proxy stops the front before it exits}

automatic:
  - {source: [waiting, forwarding], dest: ended, conditions: exit_requested, why: no etcd process is running}
  - {source: waiting, dest: forwarding, conditions: is_tcp_front, why: the port is open even without a cluster}
  - {source: waiting, dest: serving, conditions: may_start_front, before: start_front, why: clients need a front to connect to}
  - {source: serving, dest: stopping, conditions: front_must_stop, before: stop_front, why: a running front cannot be pointed at another cluster}

reconcile:
  - {source: waiting, actions: [find_cluster, await_restart_delay], why: the cluster may be available again}
  - {source: forwarding, actions: [find_cluster, check_members, set_routes], why: members can move or fail}
  - {source: serving, actions: [find_cluster, check_members, check_front], why: "members can move or fail, and the front can hang"}
  - {source: stopping, actions: [find_cluster, kill_front], why: the front may ignore the signal to stop}
  - {source: ended, actions: exit_proxy, why: nothing is left to do}

ignored:
  - {trigger: front_started, source: [serving, stopping], why: a successful start requires no action}
  - {trigger: [front_checked, check_front_failed], source: [waiting, stopping], why: the checked front is no longer in use}
  - {trigger: [cluster_found, cluster_not_found, find_cluster_failed, front_checked, check_front_failed, member_checked, check_member_failed, member_disconnected, demand_changed, routes_set, stop_asked], source: ended, why: the proxy is already exiting}

impossible:
  - {trigger: [front_started, front_exited, start_front_failed, front_checked, check_front_failed], source: elsewhere, why: no etcd process is running}
  - {trigger: routes_set, source: elsewhere, why: only the tcp front has routes}
