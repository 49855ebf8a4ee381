"""The protobuf message classes.

They live in a private descriptor pool, so they cannot conflict with stubs that the application
generated from the same protos, or with googleapis-common-protos.
"""

from __future__ import annotations

import base64
import functools
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from ._descriptors import FILE_DESCRIPTOR_SET

Message = Any
# The keyword arguments of a message's constructor. None leaves a field unset.
Fields = dict[str, Any]


def _load() -> Any:
    pool = descriptor_pool.DescriptorPool()
    files = descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(FILE_DESCRIPTOR_SET))
    for file in files.file:
        pool.AddSerializedFile(file.SerializeToString())
    return pool


_POOL = _load()
# protobuf 4.22 added GetMessageClass, and 6.30 removed GetPrototype.
_class_of = (getattr(message_factory, "GetMessageClass", None)
             or getattr(message_factory.MessageFactory(_POOL), "GetPrototype"))


@functools.lru_cache(maxsize=None)
def message_class(name: str, package: str = "flotilla.v1") -> Any:
    return _class_of(_POOL.FindMessageTypeByName(f"{package}.{name}"))


def enum_name(message: Message, field: str, prefix: str) -> str:
    """Returns an enum field's value in lower case, or "unknown" for one from a newer server."""
    values = message.DESCRIPTOR.fields_by_name[field].enum_type.values_by_number
    value = values.get(getattr(message, field))
    return str(value.name).removeprefix(prefix).lower() if value else "unknown"
