name: database
about: A database with a primary and two replicas, one of which takes over when the primary is gone.
initial: serving
states:
  serving: The primary answers, and the others follow it.
  fencing: The primary is silent, and is being cut off.
  choosing: The replicas are asked how much they have.
  promoting: The one that has more is being made the primary.
events:
  check_done: The primary answers.
  fence_done: Nobody can write to the old primary any more.
  position_read: A replica has said how much it has.
  promote_done: There is a new primary.
transitions:
  - {trigger: check_done, source: '*', before: note_answer, why: it can be written to}
  - {trigger: fence_done, source: fencing, dest: choosing, why: what the replicas have is final now}
  - {trigger: position_read, source: choosing, before: note_position, why: it decides who is promoted}
  - {trigger: promote_done, source: promoting, dest: serving, before: note_promotion, why: it takes writes}
automatic:
  - {source: serving, dest: fencing, conditions: silent, why: nobody can write}
  - {source: choosing, dest: promoting, conditions: all_read, before: choose, why: one of them has everything}
reconcile:
  - {source: serving, actions: [check, lead], why: failures are noticed and repaired}
  - {source: fencing, actions: fence, why: two primaries would part the data}
  - {source: choosing, actions: read_positions, why: the answers decide}
  - {source: promoting, actions: promote, why: somebody has to}
impossible:
  - {trigger: [fence_done, position_read, promote_done], source: elsewhere, why: nobody asks for it there}
