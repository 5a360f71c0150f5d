"""These chart actions apply events to the model.  There is one module for each source of events.

They record what was observed, and never start or stop a member: the planners decide that from the
whole model.  The only commands sent from here gather information, acknowledge a status update, or
make this scheduler exit.
"""
