"""Observers turn what really happens in a world into facts for the oracles, and into a trace."""
