"""Typed settings for the daemons and the client, and the rules that they must follow.

Each field has the name and the meaning of a flag: `cluster_size` is `-cluster-size`.  Errors name
the setting as that flag.  Creating a config checks its values, and reads no file.
"""
