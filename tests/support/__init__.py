"""Helpers that several test folders share: real servers, faults, and pytest plugins."""
