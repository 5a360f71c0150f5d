"""The data that the scheduler exchanges with executors and proxies."""
