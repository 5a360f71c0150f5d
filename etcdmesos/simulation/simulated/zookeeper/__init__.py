"""A simulated ZooKeeper: znodes, expiring sessions, the record store and the election.

`service` models the servers and `client` models kazoo.  `record_store` behaves like
`adapters.stores.zookeeper` and `adapters.zookeeper.election`.
"""
