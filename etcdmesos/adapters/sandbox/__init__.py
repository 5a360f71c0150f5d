"""An executor's sandbox: its record, and its member's process, certificates, data and snapshots."""
