"""These planners bootstrap a cluster, and add, remove, replace and restart its members.

They also move etcd's leadership away from a member that is about to stop, or has a slow disk.
"""
