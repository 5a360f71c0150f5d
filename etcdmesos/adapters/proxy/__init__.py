"""The proxy's connections to the members: its own checks, and its clients' traffic."""
