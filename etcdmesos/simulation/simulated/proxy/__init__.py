"""The real proxy in the simulation: its process, what it reads, and an application behind it."""
