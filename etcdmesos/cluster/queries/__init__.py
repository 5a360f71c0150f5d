"""Queries are read-only functions of the model, which the gate, the planners and the status share.

A query returns an answer.  It never changes the model or sends a command.
"""
