"""The command-line programs, installed as ``etcdmesos.cli``.

They parse flags and connect components, and contain no policy.
"""
