"""Recovering from the loss of a majority: a new cluster is started from the newest copy.

`safety.py` finds out whether quorum is lost, and the gate decides what may be done about it.
`stages.py` carries an attempt out, with `members.py` (who is held, and which becomes the seed),
`orders.py` (what each is told), `seed.py` (whether it serves) and `decisions.py` (what each
decision changes).  `../status/recovery.py` and `../status/dry_runs.py` show it to people.  Pure.
"""
