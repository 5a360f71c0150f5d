"""Members that run outside: a living cluster is taken in from elsewhere, and let go again.

An outsider is a member on record without a task.  Nobody here can start or stop it, but it is
probed, replaced and removed like every other one.
"""
