"""Closes a cluster for a move to another data centre, and reopens it.

`requests.py` handles the operator's commands, and `stages.py` runs them by
`statecharts/closure.yaml`.  `queries/closing_alarm.py` explains how writes are stopped.
"""
