"""These planners probe the members, and track the cluster's availability and free space."""
