"""The built-in backup targets, their shared request code, and choosing and testing a target.

Each target implements `Target` of `etcdmesos.adapters.backups.target`.  Only the scheduler and the
operator's tools have a target's credentials.  An executor gets access for one upload at a time.
"""
