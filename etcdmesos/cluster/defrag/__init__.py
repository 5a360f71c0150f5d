"""This planner frees space in etcd: it compacts the history, and defragments each member in turn.

`running.py` plans the steps and handles their results.  A run is not saved in the record.  If
another scheduler takes over, the remaining steps are dropped, and the operator can request a new
run.
"""
