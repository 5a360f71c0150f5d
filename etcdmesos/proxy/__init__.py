"""The proxy's decisions: which members receive clients, and when a front starts or stops.

There is no I/O here.  `controller.Controller.step` is the entry point.
"""
