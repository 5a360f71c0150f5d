"""The simulated parts of a world: the services, the hosts of the real controllers, and users."""
