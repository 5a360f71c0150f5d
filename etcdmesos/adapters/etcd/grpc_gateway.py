"""Sends the calls of `Gateway` over gRPC, as etcdctl does.

An external member's JSON gateway may be off, may listen on another port, or may reject the client
certificate.  So this module translates between JSON and protobuf instead.
"""

from __future__ import annotations

import base64
import time
from collections.abc import Mapping
from typing import Any

from attrs import frozen

from etcdmesos.adapters.etcd.gateway import Gateway, error_of_etcd
from etcdmesos.adapters.etcd.grpc_call import NOT_GRPC, NoConnection, Rejected, call_grpc
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, Outcome
from etcdmesos.adapters.etcd_files.protobuf import Message, StreamFailed, encode_message

Fields = Mapping[str, tuple[int, Any]]
"""A message's schema, which maps each JSON name to its field number in rpc.proto and its type.

A type is int, bool, str, bytes, a tuple of enum names, the Fields of a nested message, or a list of
one type for a repeated field.
"""

_HEADER: Fields = {
    "header": (1, {"cluster_id": (1, int), "member_id": (2, int), "revision": (3, int)})
}
_MEMBER: Fields = {
    "ID": (1, int),
    "name": (2, str),
    "peerURLs": (3, [str]),
    "clientURLs": (4, [str]),
    "isLearner": (5, bool),
}
_STATUS: Fields = {
    "version": (2, str),
    "dbSize": (3, int),
    "leader": (4, int),
    "raftIndex": (5, int),
    "raftTerm": (6, int),
    "raftAppliedIndex": (7, int),
    "errors": (8, [str]),
    "dbSizeInUse": (9, int),
    "isLearner": (10, bool),
}
_ALARM: Fields = {
    "action": (1, ("GET", "ACTIVATE", "DEACTIVATE")),
    "memberID": (2, int),
    "alarm": (3, ("NONE", "NOSPACE", "CORRUPT")),
}
_RANGE: Fields = {"key": (1, bytes), "range_end": (2, bytes), "countOnly": (9, bool)}

_CALLS: Mapping[str, tuple[str, Fields, Fields]] = {
    "/v3/auth/authenticate": (
        "Auth/Authenticate",
        {"name": (1, str), "password": (2, str)},
        {"token": (2, str)},
    ),
    "/v3/auth/role/add": ("Auth/RoleAdd", {"name": (1, str)}, {}),
    "/v3/auth/role/delete": ("Auth/RoleDelete", {"role": (1, str)}, {}),
    "/v3/cluster/member/add": (
        "Cluster/MemberAdd",
        {"peerURLs": (1, [str]), "isLearner": (2, bool)},
        {"member": (2, _MEMBER)},
    ),
    "/v3/cluster/member/list": (
        "Cluster/MemberList",
        {"linearizable": (1, bool)},
        {"members": (2, [_MEMBER])},
    ),
    "/v3/cluster/member/promote": ("Cluster/MemberPromote", {"ID": (1, int)}, {}),
    "/v3/cluster/member/remove": ("Cluster/MemberRemove", {"ID": (1, int)}, {}),
    "/v3/kv/compaction": ("KV/Compact", {"revision": (1, int), "physical": (2, bool)}, {}),
    "/v3/kv/range": ("KV/Range", _RANGE, {"count": (4, int)}),
    "/v3/maintenance/alarm": ("Maintenance/Alarm", _ALARM, {}),
    "/v3/maintenance/defragment": ("Maintenance/Defragment", {}, {}),
    "/v3/maintenance/status": ("Maintenance/Status", {}, _STATUS),
    "/v3/maintenance/transfer-leadership": ("Maintenance/MoveLeader", {"targetID": (1, int)}, {}),
}
"""The gRPC method, the request's fields and the response's fields, by JSON path."""


@frozen
class GrpcGateway(Gateway):
    """A Gateway that does not need etcd's JSON gateway.  `call` takes the paths in _CALLS only."""

    def _send(self, path: str, request: Any, deadline: Deadline, token: str) -> dict[str, Any]:
        """Send the request for a JSON gateway `path` over gRPC, and return the response as JSON."""
        method, request_fields, response_fields = _CALLS[path]
        seconds = round(deadline.until - time.monotonic(), 2)
        if seconds <= 0:
            raise GatewayError(Outcome.UNREACHABLE, f"no answer within {deadline.seconds:g} s")
        try:
            responses = call_grpc(
                self.client_url,
                f"/etcdserverpb.{method}",
                _encode_request(request, request_fields),
                idle_seconds=seconds,
                seconds=seconds,
                user_token=token,
                tls_identity=self.tls_identity,
            )
            return _decode_message(Message(b"".join(responses)), {**_HEADER, **response_fields})
        except Rejected as error:
            raise error_of_etcd(error.code, error.etcd_message) from error
        except NoConnection as error:
            raise GatewayError(Outcome.UNREACHABLE, str(error)) from error
        except StreamFailed as error:
            outcome = Outcome.NOT_ETCD if str(error) == NOT_GRPC else Outcome.UNKNOWN
            raise GatewayError(outcome, str(error)) from error


def _encode_request(request: Mapping[str, Any], fields: Fields) -> bytes:
    """Encode a JSON request as protobuf, by the schema `fields`."""
    parts = []
    for name, json_value in request.items():
        number, kind = fields[name]
        # A repeated field has its type in a list, such as [str].
        kind, values = (kind[0], json_value) if isinstance(kind, list) else (kind, [json_value])
        parts += [encode_message({number: _wire_value(value, kind)}) for value in values]
    return b"".join(parts)


def _wire_value(value: Any, kind: Any) -> int | bytes:
    """Convert a JSON value of the type `kind` into the number or bytes that protobuf sends."""
    if kind is str:
        return str(value).encode()
    if kind is bytes:
        return base64.b64decode(value)
    # An enum's type is the tuple of its names.
    return kind.index(value) if isinstance(kind, tuple) else int(value)


def _decode_message(message: Message, fields: Fields) -> dict[str, Any]:
    """Convert a protobuf message into JSON form, by the schema `fields`.  Raises StreamFailed."""
    decoded: dict[str, Any] = {}
    for name, (number, kind) in fields.items():
        if kind in (int, bool):
            decoded[name] = kind(message.get_int(number))
        elif isinstance(kind, list):
            decoded[name] = [_decode_field(data, kind[0]) for data in message.get_repeated(number)]
        else:
            decoded[name] = _decode_field(message.get_bytes(number), kind)
    return decoded


def _decode_field(data: bytes, kind: Any) -> Any:
    """Decode a string if `kind` is str, or else a nested message whose schema is `kind`."""
    return data.decode(errors="replace") if kind is str else _decode_message(Message(data), kind)
