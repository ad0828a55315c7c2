from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SessionStatus(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SESSION_STATUS_UNSPECIFIED: _ClassVar[SessionStatus]
    SESSION_STATUS_OK: _ClassVar[SessionStatus]
    SESSION_STATUS_UNKNOWN_SESSION: _ClassVar[SessionStatus]
    SESSION_STATUS_SEQUENCE_GAP: _ClassVar[SessionStatus]
    SESSION_STATUS_ALREADY_ACKNOWLEDGED: _ClassVar[SessionStatus]
    SESSION_STATUS_SESSION_FULL: _ClassVar[SessionStatus]
    SESSION_STATUS_TOO_MANY_SESSIONS: _ClassVar[SessionStatus]
    SESSION_STATUS_MALFORMED: _ClassVar[SessionStatus]
    SESSION_STATUS_ID_TAKEN: _ClassVar[SessionStatus]
    SESSION_STATUS_TOO_MANY_OF_NAME: _ClassVar[SessionStatus]
    SESSION_STATUS_EVICTED: _ClassVar[SessionStatus]
    SESSION_STATUS_EXPIRED: _ClassVar[SessionStatus]
    SESSION_STATUS_ENDED_BY_OPERATOR: _ClassVar[SessionStatus]
    SESSION_STATUS_FORGOTTEN: _ClassVar[SessionStatus]
    SESSION_STATUS_LATE: _ClassVar[SessionStatus]
    SESSION_STATUS_KEY_USED: _ClassVar[SessionStatus]
SESSION_STATUS_UNSPECIFIED: SessionStatus
SESSION_STATUS_OK: SessionStatus
SESSION_STATUS_UNKNOWN_SESSION: SessionStatus
SESSION_STATUS_SEQUENCE_GAP: SessionStatus
SESSION_STATUS_ALREADY_ACKNOWLEDGED: SessionStatus
SESSION_STATUS_SESSION_FULL: SessionStatus
SESSION_STATUS_TOO_MANY_SESSIONS: SessionStatus
SESSION_STATUS_MALFORMED: SessionStatus
SESSION_STATUS_ID_TAKEN: SessionStatus
SESSION_STATUS_TOO_MANY_OF_NAME: SessionStatus
SESSION_STATUS_EVICTED: SessionStatus
SESSION_STATUS_EXPIRED: SessionStatus
SESSION_STATUS_ENDED_BY_OPERATOR: SessionStatus
SESSION_STATUS_FORGOTTEN: SessionStatus
SESSION_STATUS_LATE: SessionStatus
SESSION_STATUS_KEY_USED: SessionStatus

class OpenSessionRequest(_message.Message):
    __slots__ = ("client_name",)
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    client_name: str
    def __init__(self, client_name: _Optional[str] = ...) -> None: ...

class OpenSessionResponse(_message.Message):
    __slots__ = ("session_id", "status", "detail")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    status: SessionStatus
    detail: str
    def __init__(self, session_id: _Optional[int] = ..., status: _Optional[_Union[SessionStatus, str]] = ..., detail: _Optional[str] = ...) -> None: ...

class KeepAliveRequest(_message.Message):
    __slots__ = ("session_id",)
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    def __init__(self, session_id: _Optional[int] = ...) -> None: ...

class KeepAliveResponse(_message.Message):
    __slots__ = ("status",)
    STATUS_FIELD_NUMBER: _ClassVar[int]
    status: SessionStatus
    def __init__(self, status: _Optional[_Union[SessionStatus, str]] = ...) -> None: ...

class CloseSessionRequest(_message.Message):
    __slots__ = ("session_id", "number", "client_name")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    number: int
    client_name: str
    def __init__(self, session_id: _Optional[int] = ..., number: _Optional[int] = ..., client_name: _Optional[str] = ...) -> None: ...

class CloseSessionResponse(_message.Message):
    __slots__ = ("status", "closed")
    STATUS_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    status: SessionStatus
    closed: int
    def __init__(self, status: _Optional[_Union[SessionStatus, str]] = ..., closed: _Optional[int] = ...) -> None: ...

class ListSessionsRequest(_message.Message):
    __slots__ = ("after", "limit", "client_name")
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    after: int
    limit: int
    client_name: str
    def __init__(self, after: _Optional[int] = ..., limit: _Optional[int] = ..., client_name: _Optional[str] = ...) -> None: ...

class ListSessionsResponse(_message.Message):
    __slots__ = ("sessions", "more")
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    sessions: _containers.RepeatedCompositeFieldContainer[SessionInfo]
    more: bool
    def __init__(self, sessions: _Optional[_Iterable[_Union[SessionInfo, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class SessionInfo(_message.Message):
    __slots__ = ("number", "client_name", "idle_seconds", "answers", "answer_bytes")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    IDLE_SECONDS_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    ANSWER_BYTES_FIELD_NUMBER: _ClassVar[int]
    number: int
    client_name: str
    idle_seconds: float
    answers: int
    answer_bytes: int
    def __init__(self, number: _Optional[int] = ..., client_name: _Optional[str] = ..., idle_seconds: _Optional[float] = ..., answers: _Optional[int] = ..., answer_bytes: _Optional[int] = ...) -> None: ...

class ApplyRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "command", "slices", "position", "takes_bundles", "bundle", "takes_further", "further", "left_s")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    SLICES_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    TAKES_BUNDLES_FIELD_NUMBER: _ClassVar[int]
    BUNDLE_FIELD_NUMBER: _ClassVar[int]
    TAKES_FURTHER_FIELD_NUMBER: _ClassVar[int]
    FURTHER_FIELD_NUMBER: _ClassVar[int]
    LEFT_S_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    command: bytes
    slices: bool
    position: int
    takes_bundles: bool
    bundle: _containers.RepeatedScalarFieldContainer[bytes]
    takes_further: bool
    further: _containers.RepeatedScalarFieldContainer[bytes]
    left_s: float
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., command: _Optional[bytes] = ..., slices: _Optional[bool] = ..., position: _Optional[int] = ..., takes_bundles: _Optional[bool] = ..., bundle: _Optional[_Iterable[bytes]] = ..., takes_further: _Optional[bool] = ..., further: _Optional[_Iterable[bytes]] = ..., left_s: _Optional[float] = ...) -> None: ...

class ApplyResponse(_message.Message):
    __slots__ = ("sequence", "status", "index", "place", "answer", "position", "more", "takes_bundles", "bundle", "takes_further", "further", "window", "execute_s", "commit_s")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PLACE_FIELD_NUMBER: _ClassVar[int]
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    TAKES_BUNDLES_FIELD_NUMBER: _ClassVar[int]
    BUNDLE_FIELD_NUMBER: _ClassVar[int]
    TAKES_FURTHER_FIELD_NUMBER: _ClassVar[int]
    FURTHER_FIELD_NUMBER: _ClassVar[int]
    WINDOW_FIELD_NUMBER: _ClassVar[int]
    EXECUTE_S_FIELD_NUMBER: _ClassVar[int]
    COMMIT_S_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: SessionStatus
    index: int
    place: int
    answer: bytes
    position: int
    more: bool
    takes_bundles: bool
    bundle: _containers.RepeatedScalarFieldContainer[bytes]
    takes_further: bool
    further: _containers.RepeatedScalarFieldContainer[bytes]
    window: int
    execute_s: float
    commit_s: float
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[SessionStatus, str]] = ..., index: _Optional[int] = ..., place: _Optional[int] = ..., answer: _Optional[bytes] = ..., position: _Optional[int] = ..., more: _Optional[bool] = ..., takes_bundles: _Optional[bool] = ..., bundle: _Optional[_Iterable[bytes]] = ..., takes_further: _Optional[bool] = ..., further: _Optional[_Iterable[bytes]] = ..., window: _Optional[int] = ..., execute_s: _Optional[float] = ..., commit_s: _Optional[float] = ...) -> None: ...

class ExecuteRequest(_message.Message):
    __slots__ = ("command", "request_id", "normal_form", "further", "left_s")
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    NORMAL_FORM_FIELD_NUMBER: _ClassVar[int]
    FURTHER_FIELD_NUMBER: _ClassVar[int]
    LEFT_S_FIELD_NUMBER: _ClassVar[int]
    command: bytes
    request_id: str
    normal_form: bytes
    further: _containers.RepeatedCompositeFieldContainer[ExecuteRequest]
    left_s: float
    def __init__(self, command: _Optional[bytes] = ..., request_id: _Optional[str] = ..., normal_form: _Optional[bytes] = ..., further: _Optional[_Iterable[_Union[ExecuteRequest, _Mapping]]] = ..., left_s: _Optional[float] = ...) -> None: ...

class ExecuteResponse(_message.Message):
    __slots__ = ("answer", "results", "window", "execute_s", "commit_s")
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    WINDOW_FIELD_NUMBER: _ClassVar[int]
    EXECUTE_S_FIELD_NUMBER: _ClassVar[int]
    COMMIT_S_FIELD_NUMBER: _ClassVar[int]
    answer: bytes
    results: _containers.RepeatedCompositeFieldContainer[ExecuteResult]
    window: int
    execute_s: float
    commit_s: float
    def __init__(self, answer: _Optional[bytes] = ..., results: _Optional[_Iterable[_Union[ExecuteResult, _Mapping]]] = ..., window: _Optional[int] = ..., execute_s: _Optional[float] = ..., commit_s: _Optional[float] = ...) -> None: ...

class ExecuteResult(_message.Message):
    __slots__ = ("answer", "code", "details", "metadata")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    answer: bytes
    code: int
    details: str
    metadata: _containers.ScalarMap[str, str]
    def __init__(self, answer: _Optional[bytes] = ..., code: _Optional[int] = ..., details: _Optional[str] = ..., metadata: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ForwardRequest(_message.Message):
    __slots__ = ("request", "caller", "client", "further", "left_s")
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    FURTHER_FIELD_NUMBER: _ClassVar[int]
    LEFT_S_FIELD_NUMBER: _ClassVar[int]
    request: ExecuteRequest
    caller: str
    client: str
    further: _containers.RepeatedCompositeFieldContainer[ForwardRequest]
    left_s: float
    def __init__(self, request: _Optional[_Union[ExecuteRequest, _Mapping]] = ..., caller: _Optional[str] = ..., client: _Optional[str] = ..., further: _Optional[_Iterable[_Union[ForwardRequest, _Mapping]]] = ..., left_s: _Optional[float] = ...) -> None: ...

class QueryRequest(_message.Message):
    __slots__ = ("query", "further")
    QUERY_FIELD_NUMBER: _ClassVar[int]
    FURTHER_FIELD_NUMBER: _ClassVar[int]
    query: bytes
    further: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, query: _Optional[bytes] = ..., further: _Optional[_Iterable[bytes]] = ...) -> None: ...

class QueryResponse(_message.Message):
    __slots__ = ("answer", "index", "answers", "refusals")
    class RefusalsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: str
        def __init__(self, key: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    REFUSALS_FIELD_NUMBER: _ClassVar[int]
    answer: bytes
    index: int
    answers: _containers.RepeatedScalarFieldContainer[bytes]
    refusals: _containers.ScalarMap[int, str]
    def __init__(self, answer: _Optional[bytes] = ..., index: _Optional[int] = ..., answers: _Optional[_Iterable[bytes]] = ..., refusals: _Optional[_Mapping[int, str]] = ...) -> None: ...

class WatchResponse(_message.Message):
    __slots__ = ("answer", "index", "is_confirmed")
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    IS_CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    answer: bytes
    index: int
    is_confirmed: bool
    def __init__(self, answer: _Optional[bytes] = ..., index: _Optional[int] = ..., is_confirmed: _Optional[bool] = ...) -> None: ...
