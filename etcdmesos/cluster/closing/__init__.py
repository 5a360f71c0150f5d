"""This planner closes a cluster for a move to another data centre, and reopens it.

`requests/close.py` handles the operator's requests.  `stages.py` does the work of each state of
`statecharts/closure.yaml`, and `decisions.py` has that chart's events and actions.
`queries/closing_alarm.py` explains how writes are stopped.
"""
