"""These checks reject a step that would break an invariant, before its commands are sent.

They are a second line of defence, so they are written from docs/internals/invariants.md and not
from the planners.  `step.py` runs them all.
"""
