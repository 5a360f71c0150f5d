"""Controllers as explicit state machines: a chart, a step function, and an event loop.

This package does not depend on etcd or Mesos.  docs/library/statemachine.md has a small example.
Each name is imported when it is first used.
"""

lazy from etcdmesos.errors import BadChart, EtcdMesosError, IllegalEvent, InvariantBroken
lazy from etcdmesos.statemachine.aio import AsyncRuntime, Coroutines
lazy from etcdmesos.statemachine.checks import Broken
lazy from etcdmesos.statemachine.context import Durable, Saved, Stateful, StepContext
lazy from etcdmesos.statemachine.controller import Controller
lazy from etcdmesos.statemachine.definition import Definition, parse
lazy from etcdmesos.statemachine.environment import Environment, happens
lazy from etcdmesos.statemachine.exploration import Counterexample, Exploration, explore
lazy from etcdmesos.statemachine.ports import (
    CommandPort,
    ErasableStore,
    NoRecord,
    Post,
    RecordStore,
)
lazy from etcdmesos.statemachine.record_file import RecordFile
lazy from etcdmesos.statemachine.record_text import RecordText
lazy from etcdmesos.statemachine.runtime import Runtime, unix_time
lazy from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Event,
    Exit,
    LoadRecord,
    RecordLoaded,
    SaveFailed,
    Step,
    TimerFired,
)
lazy from etcdmesos.statemachine.testing import faulty_world
lazy from etcdmesos.statemachine.threads import Functions

__all__ = [
    "AsyncRuntime",
    "BadChart",
    "Broken",
    "Command",
    "CommandDone",
    "CommandFailed",
    "CommandPort",
    "CommandUnknown",
    "Controller",
    "Coroutines",
    "Counterexample",
    "Definition",
    "Durable",
    "Environment",
    "ErasableStore",
    "EtcdMesosError",
    "Event",
    "Exit",
    "Exploration",
    "Functions",
    "IllegalEvent",
    "InvariantBroken",
    "LoadRecord",
    "NoRecord",
    "Post",
    "RecordFile",
    "RecordLoaded",
    "RecordStore",
    "RecordText",
    "Runtime",
    "SaveFailed",
    "Saved",
    "Stateful",
    "Step",
    "StepContext",
    "TimerFired",
    "explore",
    "faulty_world",
    "happens",
    "parse",
    "unix_time",
]
