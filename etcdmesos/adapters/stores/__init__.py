"""Stores what a scheduler needs after a restart: the record, the history and earlier programs."""
