"""The data that the scheduler and executors exchange: task data, commands and reports."""
