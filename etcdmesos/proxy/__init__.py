"""The proxy's decisions: which members receive clients, and when a front starts or stops.

The front is the server that clients connect to: either the proxy's own TCP forwarder, or an etcd
process such as grpc-proxy.  There is no I/O here.  `controller.Controller.step` is the entry point.
"""
