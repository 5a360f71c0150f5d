"""Finds members whose data differs from that of the others.

`comparing.py` has the members' hashes compared, and marks a member that differs as corrupt.  The
plan for the membership then replaces it.  `alarm.py` handles etcd's own CORRUPT alarm.
`suspect_log.py` takes the change log that was read from such a member out of use.
"""
