"""Closes a cluster for a move to another data centre, and reopens it.

`alarm.py` says how writes are stopped, `requests.py` takes the operator's commands, and `stages.py`
carries them out by `statecharts/closure.yaml`.
"""
