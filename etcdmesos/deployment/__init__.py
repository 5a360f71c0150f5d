"""Prepares a deployment: `folder` creates its files, and `preflight` tests a configuration."""
