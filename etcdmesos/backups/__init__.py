"""Data types and rules for backups and the change log, without I/O.

This package names backups, defines their stored formats, plans restores, and decides which backups
may be deleted.  `etcdmesos.adapters.backups` reads and writes the files, and
`etcdmesos.cluster.backups` decides when to take a backup.
"""
