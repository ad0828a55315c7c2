from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class WaitingRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class WaitingResponse(_message.Message):
    __slots__ = ("join",)
    JOIN_FIELD_NUMBER: _ClassVar[int]
    join: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, join: _Optional[_Iterable[str]] = ...) -> None: ...

class FoundRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class FoundResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
