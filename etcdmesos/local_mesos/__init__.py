"""Runs a Mesos cluster on this machine, for tests and demos.

`apache/` runs Apache Mesos, and `embedded/` is a stand-in for it.  The two do not import each
other.  The other modules are their shared parts, such as the options and the control API, and what
those need.  `model/` has the rules of Mesos, which the simulation uses too.
"""
