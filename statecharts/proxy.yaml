name: proxy
about: >
  Clients connect to the front, which is one of etcd's own proxies.  The proxy runs one front
  and keeps it pointed at the current cluster.
initial: waiting

invariants:
  - A new front starts only after the previous process has been reaped.
  - The front forwards requests only to the current members of the current cluster.

states:
  waiting: No front is running.
  serving: A front is running or starting.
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
  stop_asked: The proxy was asked to exit.

transitions:
  - {trigger: cluster_found, source: &alive [waiting, serving, stopping], before: take_cluster, why: the front may need a restart if the cluster has changed}
  - {trigger: [cluster_not_found, find_cluster_failed], source: *alive, before: note_not_found, why: operators need to know what the proxy is waiting for}
  - {trigger: [front_exited, start_front_failed], source: serving, dest: waiting, before: note_failure, why: "the front failed unexpectedly, and may fail again"}
  - {trigger: [front_exited, start_front_failed], source: stopping, dest: waiting, before: note_end, why: the address is free for the next front}
  - {trigger: [front_checked, check_front_failed], source: serving, before: note_check, why: an unresponsive front must be restarted}
  - {trigger: stop_asked, source: *alive, before: note_signal, why: the proxy stops the front before it exits}

automatic:
  - {source: waiting, dest: ended, conditions: ending, why: no front is running}
  - {source: waiting, dest: serving, conditions: may_start, before: start_front, why: clients need a front to connect to}
  - {source: serving, dest: stopping, conditions: out_of_place, before: stop_front, why: a running front cannot be pointed at another cluster}

reconcile:
  - {source: waiting, actions: [look, await_start], why: the cluster may be available again}
  - {source: serving, actions: [look, check_front], why: "members can move, and the front can hang"}
  - {source: stopping, actions: [look, kill_front], why: the front may ignore the signal to stop}
  - {source: ended, actions: leave, why: nothing is left to do}

ignored:
  - {trigger: front_started, source: [serving, stopping], why: a successful start requires no action}
  - {trigger: [front_checked, check_front_failed], source: [waiting, stopping], why: the checked front is no longer in use}
  - {trigger: [cluster_found, cluster_not_found, find_cluster_failed, front_checked, check_front_failed, stop_asked], source: ended, why: the proxy is already exiting}

impossible:
  - {trigger: [front_started, front_exited, start_front_failed], source: elsewhere, why: there is no front}
