"""The cluster controller makes all of the scheduler's decisions, as a pure function.

Its only entry point is `Controller.step(model, event, now)` in `controller.py`.  It takes an event,
and returns the next model, the record to save and the commands to send.  This package uses no
clock, randomness, threads or I/O.
"""
