"""These planners decline unused offers, and explain why no agent has room."""
