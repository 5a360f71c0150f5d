"""What may be stopped or destroyed, and when.  Planners propose, and `gate.py` decides.

`acts.py` has what they can propose.  The gate goes by `copies.py` (which copies of the data exist),
`budget.py` (which voters are out of service) and `operations.py` (which operation goes first).
`origin.py` has its rule for bootstrapping an empty cluster, and `recovery.py` its rules for reseeds
and restores.  Pure.
"""
