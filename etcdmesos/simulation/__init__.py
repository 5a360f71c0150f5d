"""Runs the real controllers through failures in a virtual world.  One seed gives one trace.

The modules in this folder are the public interface (docs/library/names.md).  The packages are:

    engine      virtual time, the network and hosts
    simulated   etcd, Mesos, ZooKeeper, the backup target, users, and the controllers' processes
    faults      the failures that can be injected
    observers   turn what happens into facts
    oracles     judge the facts
    sweep       injects each fault at each step of each operation
    survival    reports what a configuration survives
"""
