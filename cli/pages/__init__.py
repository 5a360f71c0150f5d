"""Generators of the files that `make statecharts` writes.  No executable contains them."""
