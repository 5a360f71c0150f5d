"""Calls to a running etcd, over its JSON gateway, its gRPC interface and plain HTTP."""
