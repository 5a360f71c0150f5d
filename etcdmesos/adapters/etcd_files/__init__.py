"""Reads and writes etcd's database files and snapshots, without a running etcd.

The protobuf codec is here because these files hold protobuf messages.  The gRPC calls in
`etcdmesos.adapters.etcd` use it too.
"""
