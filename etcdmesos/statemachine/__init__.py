"""Controllers as explicit state machines: a chart, a step function, and an event loop.

This package does not depend on etcd or Mesos.  docs/library/statemachine.md has a small example.
"""
