name: canary
about: Shifts traffic to a new version in steps, and rolls back if the version is bad.
initial: shifting
invariants:
  - After a rollback, the new version gets no traffic.
states:
  shifting: The load balancers are getting the next weight.
  watching: The new version serves its share of the traffic.
  released: The new version gets all traffic.
  rolling_back: The load balancers are getting the weight 0.
  rolled_back: The new version gets no traffic.
final: [released, rolled_back]
events:
  set_weight_done: A load balancer has applied a weight.
  errors_read: The error rate of the new version is known.
  abort_asked: An operator requests a rollback.
transitions:
  - {trigger: set_weight_done, source: [shifting, rolling_back], before: note_weight, why: one host fewer is left}
  - {trigger: errors_read, source: watching, dest: rolling_back, conditions: unhealthy, before: drop_weight, why: the version is bad}
  - {trigger: errors_read, source: watching, dest: shifting, before: raise_weight, why: the version is good so far}
  - {trigger: abort_asked, source: [shifting, watching], dest: rolling_back, before: drop_weight, why: the operator requested it}
automatic:
  - {source: shifting, dest: released, conditions: [all_updated, last_step], why: no traffic is left to shift}
  - {source: shifting, dest: watching, conditions: all_updated, before: start_watching, why: errors need time to show}
  - {source: rolling_back, dest: rolled_back, conditions: all_updated, why: every host has confirmed it}
reconcile:
  - {source: [shifting, rolling_back], actions: set_weights, why: some hosts have the old weight}
  - {source: watching, actions: read_errors, why: the error rate decides}
ignored:
  - {trigger: [set_weight_done, errors_read, abort_asked], source: elsewhere, why: it comes too late to matter}
