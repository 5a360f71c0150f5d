"""The members' volumes and data on the agents: creating, finding and destroying them."""
