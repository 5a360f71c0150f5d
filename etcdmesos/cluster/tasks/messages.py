"""This module wraps commands for a member's executor in Mesos framework messages."""

from etcdmesos.cluster.state.commands import SendMessage
from etcdmesos.cluster.state.record import Member
from etcdmesos.protocol import orders


def executor_message(member: Member, command: orders.Order) -> SendMessage:
    """Return the message that sends `command` to the executor of the member's latest task."""
    task = member.tasks[-1]
    return SendMessage(
        executor_id=task.executor_id, agent_id=task.agent_id, data=orders.encode(command)
    )
