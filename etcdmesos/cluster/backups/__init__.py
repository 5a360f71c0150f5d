"""These planners take, check and delete backups, and run the follower of the change log.

`schedule.py` takes backups, `observe.py` handles the replies, and `retention.py` deletes old
backups.  `checks.py` and `drills.py` test that they can be restored.  A backup in progress is not
saved in the record.  Only the backups at the target count, and a new scheduler reads their list,
which is called the catalogue.
"""
