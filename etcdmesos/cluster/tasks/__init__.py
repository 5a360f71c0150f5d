"""These modules build, label and kill the members' Mesos tasks, and message their executors."""
