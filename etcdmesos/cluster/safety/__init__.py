"""The gate decides what may be stopped or destroyed, and when.

Planners propose the acts in `acts.py`, and `gate.py` grants or delays them.  `budget.py` limits how
many voters are out of service, and `operations.py` ranks the operations.  The other modules hold
the gate's rules for bootstraps, reseeds, restores and the data of former members.
"""
