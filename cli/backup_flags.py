"""The flags that give access to backups, shared by the scheduler and etcd-mesos-ctl."""

from __future__ import annotations

from etcdmesos.adapters.backups.targets.target_url import VIRTUAL

from . import flags as f

_ADDRESSING = f.OneOf(("path", VIRTUAL))


TARGET_FLAGS = (
    f.Flag("backup-url", f.address, "", "where to store backups: s3://bucket/prefix, "
           "hdfs://namenode:port/path, https://host/path, or file:///path for a folder that the "
           "scheduler and agents share.  For HDFS, use the HTTP port; for high availability, "
           "separate several NameNodes with commas"),
    f.Flag("backup-credentials-file", f.text, "", "file with the credentials for the backup "
           "target.  S3: KEY:SECRET; without a file, the credentials of the AWS tools are used.  "
           "HTTP: the Authorization header; an optional second line sets a different header for "
           "executors.  HDFS: a delegation token",
           needs="backup-url or -restore-from"),
    f.Flag("backup-s3-endpoint", f.address, "", "S3 server, http(s)://host:port", unset="AWS"),
    f.Flag("backup-s3-region", f.text, "", "S3 region", unset="from the AWS configuration"),
    f.Flag("backup-s3-addressing", _ADDRESSING, "", "where S3 requests name the bucket: in the "
           "path, or in the host name (virtual)", unset="path"),
)  # fmt: skip
SOURCE_FLAGS = (
    f.Flag("restore-credentials-file", f.text, "", "file with the credentials for a backup that is "
           "given by its URL; same format as -backup-credentials-file"),
    f.Flag("restore-s3-endpoint", f.address, "", "S3 server of a backup that is given by its URL",
           unset="as for backups"),
    f.Flag("restore-s3-region", f.text, "", "S3 region of a backup that is given by its URL",
           unset="as for backups"),
    f.Flag("restore-s3-addressing", _ADDRESSING, "", "S3 addressing style for a backup that is "
           "given by its URL", unset="as for backups"),
)  # fmt: skip
PRIVATE_KEY_FILE = f.Flag(
    "backup-private-key-file",
    f.text,
    "",
    "file with the age private keys that decrypt backups, in age-keygen's format",
)
