"""These planners find members whose data differs from that of the others.

`comparing.py` compares the members' hashes, and marks a member that differs as corrupt.  The
membership planner then replaces it.  `alarm.py` handles etcd's own CORRUPT alarm.  `suspect_log.py`
keeps restores from using the change log that was read from a corrupt member.
"""
