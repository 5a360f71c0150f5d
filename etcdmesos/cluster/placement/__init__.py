"""These modules choose the agents on which members run, and the resources to take from offers."""
