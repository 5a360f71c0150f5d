"""The planners that pause a cluster, uninstall it, or archive its record."""
