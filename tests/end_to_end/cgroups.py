"""Removes the cgroups that tests create."""

import errno


def try_remove_cgroup(group):
    """Try to remove the cgroup.  Return False if it still has processes."""
    try:
        group.rmdir()
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return False
    return True
