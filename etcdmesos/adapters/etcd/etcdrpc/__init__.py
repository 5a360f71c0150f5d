"""Replaces `etcd3.etcdrpc`: the messages of etcd's API, and the gRPC stubs for its calls.

python-etcd3's messages were generated for an old protobuf that few libraries still support.  These
are built at import time by the installed protobuf.  They have their own descriptor pool, because an
application may define the same names, for example through another etcd client.
"""

import sys
from typing import TYPE_CHECKING, Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.internal.enum_type_wrapper import EnumTypeWrapper

from etcdmesos.adapters.etcd.etcdrpc.descriptors import descriptors

if TYPE_CHECKING:
    import grpc

_pool = descriptor_pool.DescriptorPool()


def _message_class(descriptor: Any) -> Any:
    if hasattr(message_factory, "GetMessageClass"):
        return message_factory.GetMessageClass(descriptor)
    # protobuf before 4.22
    return message_factory.MessageFactory(_pool).GetPrototype(descriptor)


def _stub_class(package: str, service: Any) -> type:
    """Build a stub class whose instances have a method for each call of `service`."""

    def bind_methods(self: Any, channel: grpc.Channel) -> None:
        """Act as the stub's `__init__`: add one attribute for each gRPC call of the service."""
        for method in service.method:
            streams = (method.client_streaming, method.server_streaming)
            # This names a method of `channel`, such as "unary_unary" or "unary_stream".
            kind = "_".join("stream" if stream else "unary" for stream in streams)
            request, response = (
                _message_class(_pool.FindMessageTypeByName(name.lstrip(".")))
                for name in (method.input_type, method.output_type)
            )
            call = getattr(channel, kind)(
                f"/{package}.{service.name}/{method.name}",
                request_serializer=request.SerializeToString,
                response_deserializer=response.FromString,
            )
            setattr(self, method.name, call)

    return type(f"{service.name}Stub", (), {"__init__": bind_methods})


def _build_definitions() -> dict[str, Any]:
    """Build the messages, enums and stubs that protoc would generate, and return them by name."""
    definitions: dict[str, Any] = {}
    for file in descriptor_pb2.FileDescriptorSet.FromString(descriptors()).file:
        _pool.AddSerializedFile(file.SerializeToString())
        file_descriptor = _pool.FindFileByName(file.name)
        for name, message in file_descriptor.message_types_by_name.items():
            definitions[name] = _message_class(message)
        for name, enum in file_descriptor.enum_types_by_name.items():
            definitions[name] = EnumTypeWrapper(enum)
            definitions.update((value.name, value.number) for value in enum.values)
        for service in file.service:
            definitions[f"{service.name}Stub"] = _stub_class(file.package, service)
    return definitions


globals().update(_build_definitions())
# protoc generates one module per file.  This module stands in for all of them.
auth_pb2 = kv_pb2 = rpc_pb2 = rpc_pb2_grpc = sys.modules[__name__]
