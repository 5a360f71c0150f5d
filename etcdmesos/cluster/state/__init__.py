"""The data types of the scheduler: its model, its saved record, its settings, events and commands.

Nothing in this package makes a decision or does I/O.  A "view" is a part of the model that this
scheduler has observed and does not save.
"""
