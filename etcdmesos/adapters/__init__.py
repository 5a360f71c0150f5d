"""Turns what happens outside the process into events, and commands into calls.

Each folder covers one peer or subject.  The decision code never imports this package.
.importlinter lists the folders in the order in which they may import each other.
"""
