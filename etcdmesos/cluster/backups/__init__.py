"""When a backup is taken, of which member, and what happens to it.  Pure.

`schedule` plans, also before a member is removed; `retention` deletes old ones; and `observe` takes
in answers and requests.  Nothing of this is saved: the backups at the target are what counts, and
another scheduler reads their list.
"""
