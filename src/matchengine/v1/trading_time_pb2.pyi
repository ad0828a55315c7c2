from matchengine.v1 import machine_pb2 as _machine_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CalendarDefinition(_message.Message):
    __slots__ = ("time_zone", "phases", "weekdays", "holidays", "half_days", "half_day_phases")
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    PHASES_FIELD_NUMBER: _ClassVar[int]
    WEEKDAYS_FIELD_NUMBER: _ClassVar[int]
    HOLIDAYS_FIELD_NUMBER: _ClassVar[int]
    HALF_DAYS_FIELD_NUMBER: _ClassVar[int]
    HALF_DAY_PHASES_FIELD_NUMBER: _ClassVar[int]
    time_zone: str
    phases: _containers.RepeatedScalarFieldContainer[str]
    weekdays: _containers.RepeatedScalarFieldContainer[str]
    holidays: _containers.RepeatedScalarFieldContainer[str]
    half_days: _containers.RepeatedScalarFieldContainer[str]
    half_day_phases: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, time_zone: _Optional[str] = ..., phases: _Optional[_Iterable[str]] = ..., weekdays: _Optional[_Iterable[str]] = ..., holidays: _Optional[_Iterable[str]] = ..., half_days: _Optional[_Iterable[str]] = ..., half_day_phases: _Optional[_Iterable[str]] = ...) -> None: ...

class CalendarInstant(_message.Message):
    __slots__ = ("time", "event")
    TIME_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    time: int
    event: str
    def __init__(self, time: _Optional[int] = ..., event: _Optional[str] = ...) -> None: ...

class Calendar(_message.Message):
    __slots__ = ("name", "definition", "symbols", "phase", "instants", "until", "other_phases")
    class OtherPhasesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    SYMBOLS_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    INSTANTS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    OTHER_PHASES_FIELD_NUMBER: _ClassVar[int]
    name: str
    definition: CalendarDefinition
    symbols: _containers.RepeatedScalarFieldContainer[str]
    phase: str
    instants: _containers.RepeatedCompositeFieldContainer[CalendarInstant]
    until: int
    other_phases: _containers.ScalarMap[str, str]
    def __init__(self, name: _Optional[str] = ..., definition: _Optional[_Union[CalendarDefinition, _Mapping]] = ..., symbols: _Optional[_Iterable[str]] = ..., phase: _Optional[str] = ..., instants: _Optional[_Iterable[_Union[CalendarInstant, _Mapping]]] = ..., until: _Optional[int] = ..., other_phases: _Optional[_Mapping[str, str]] = ...) -> None: ...

class CalendarsRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class CalendarsResponse(_message.Message):
    __slots__ = ("index", "calendars")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    CALENDARS_FIELD_NUMBER: _ClassVar[int]
    index: int
    calendars: _containers.RepeatedCompositeFieldContainer[Calendar]
    def __init__(self, index: _Optional[int] = ..., calendars: _Optional[_Iterable[_Union[Calendar, _Mapping]]] = ...) -> None: ...

class SetCalendarRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "name", "definition")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    name: str
    definition: CalendarDefinition
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., name: _Optional[str] = ..., definition: _Optional[_Union[CalendarDefinition, _Mapping]] = ...) -> None: ...

class AssignCalendarRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "name", "symbols")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SYMBOLS_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    name: str
    symbols: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., name: _Optional[str] = ..., symbols: _Optional[_Iterable[str]] = ...) -> None: ...

class RemoveCalendarRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "name")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    name: str
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., name: _Optional[str] = ...) -> None: ...

class CalendarChange(_message.Message):
    __slots__ = ("sequence", "status", "refusal")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REFUSAL_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    refusal: str
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., refusal: _Optional[str] = ...) -> None: ...

class ExchangeTimeRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ExchangeTimeResponse(_message.Message):
    __slots__ = ("exchange_time", "cluster_time", "ahead")
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_TIME_FIELD_NUMBER: _ClassVar[int]
    AHEAD_FIELD_NUMBER: _ClassVar[int]
    exchange_time: int
    cluster_time: int
    ahead: int
    def __init__(self, exchange_time: _Optional[int] = ..., cluster_time: _Optional[int] = ..., ahead: _Optional[int] = ...) -> None: ...

class RepairTimeRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ...) -> None: ...

class RepairTimeResponse(_message.Message):
    __slots__ = ("sequence", "status", "set_back")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    SET_BACK_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    set_back: int
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., set_back: _Optional[int] = ...) -> None: ...
