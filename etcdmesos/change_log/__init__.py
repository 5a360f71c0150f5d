"""The follower decides what goes into the change log, and when.  Its chart is `follower.yaml`.

It runs inside the scheduler's controller (`cluster/backups/change_log.py`), and sees only
revision numbers and sizes: keys and values never pass through the scheduler's loop.
"""
