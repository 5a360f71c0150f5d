"""The scheduler, the executor and the proxy as objects that any Python program can run.

Each connects a controller to its adapters, and makes no decisions.
"""
