from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ServerRole(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SERVER_ROLE_UNSPECIFIED: _ClassVar[ServerRole]
    SERVER_ROLE_FOLLOWER: _ClassVar[ServerRole]
    SERVER_ROLE_PRE_CANDIDATE: _ClassVar[ServerRole]
    SERVER_ROLE_CANDIDATE: _ClassVar[ServerRole]
    SERVER_ROLE_LEADER: _ClassVar[ServerRole]
    SERVER_ROLE_SHUTDOWN: _ClassVar[ServerRole]
SERVER_ROLE_UNSPECIFIED: ServerRole
SERVER_ROLE_FOLLOWER: ServerRole
SERVER_ROLE_PRE_CANDIDATE: ServerRole
SERVER_ROLE_CANDIDATE: ServerRole
SERVER_ROLE_LEADER: ServerRole
SERVER_ROLE_SHUTDOWN: ServerRole

class ReadIndexRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ReadIndexResponse(_message.Message):
    __slots__ = ("index",)
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class ReadClockRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ReadClockResponse(_message.Message):
    __slots__ = ("time_ns", "id", "cluster_id", "checksums")
    class ChecksumsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: Checksum
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[Checksum, _Mapping]] = ...) -> None: ...
    TIME_NS_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    CHECKSUMS_FIELD_NUMBER: _ClassVar[int]
    time_ns: int
    id: str
    cluster_id: str
    checksums: _containers.MessageMap[str, Checksum]
    def __init__(self, time_ns: _Optional[int] = ..., id: _Optional[str] = ..., cluster_id: _Optional[str] = ..., checksums: _Optional[_Mapping[str, Checksum]] = ...) -> None: ...

class Checksum(_message.Message):
    __slots__ = ("at", "value", "earlier", "program")
    class EarlierEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: bytes
        def __init__(self, key: _Optional[int] = ..., value: _Optional[bytes] = ...) -> None: ...
    AT_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    EARLIER_FIELD_NUMBER: _ClassVar[int]
    PROGRAM_FIELD_NUMBER: _ClassVar[int]
    at: int
    value: bytes
    earlier: _containers.ScalarMap[int, bytes]
    program: bytes
    def __init__(self, at: _Optional[int] = ..., value: _Optional[bytes] = ..., earlier: _Optional[_Mapping[int, bytes]] = ..., program: _Optional[bytes] = ...) -> None: ...

class SnapshotTurnRequest(_message.Message):
    __slots__ = ("needs_successor", "address", "turn_s")
    NEEDS_SUCCESSOR_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    TURN_S_FIELD_NUMBER: _ClassVar[int]
    needs_successor: bool
    address: str
    turn_s: int
    def __init__(self, needs_successor: _Optional[bool] = ..., address: _Optional[str] = ..., turn_s: _Optional[int] = ...) -> None: ...

class SnapshotTurnResponse(_message.Message):
    __slots__ = ("due_index", "has_claimed", "can_lead", "snapshot_index")
    DUE_INDEX_FIELD_NUMBER: _ClassVar[int]
    HAS_CLAIMED_FIELD_NUMBER: _ClassVar[int]
    CAN_LEAD_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_INDEX_FIELD_NUMBER: _ClassVar[int]
    due_index: int
    has_claimed: bool
    can_lead: bool
    snapshot_index: int
    def __init__(self, due_index: _Optional[int] = ..., has_claimed: _Optional[bool] = ..., can_lead: _Optional[bool] = ..., snapshot_index: _Optional[int] = ...) -> None: ...

class StatusRequest(_message.Message):
    __slots__ = ("state_hash", "classes", "applied_outline", "history")
    STATE_HASH_FIELD_NUMBER: _ClassVar[int]
    CLASSES_FIELD_NUMBER: _ClassVar[int]
    APPLIED_OUTLINE_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    state_hash: bool
    classes: bool
    applied_outline: bool
    history: bool
    def __init__(self, state_hash: _Optional[bool] = ..., classes: _Optional[bool] = ..., applied_outline: _Optional[bool] = ..., history: _Optional[bool] = ...) -> None: ...

class StatusResponse(_message.Message):
    __slots__ = ("id", "address", "role", "term", "leader_id", "leader_address", "first_index", "last_index", "commit_index", "applied_index", "snapshot_index", "state_hash", "fsync_us", "terms_seen", "resident_bytes", "last_contact_ms", "active_levels", "newest_levels", "server_role", "order_entry", "clock_offset_ms", "certificate_ends_at", "authority_ends_at", "cluster_id", "classes", "members", "time", "snapshot_fault", "snapshotting_voter", "round_trips_ms", "commit_stall_ms", "apply_idle_ms", "earlier_commit_index", "slow_transfers", "awaited_voters", "applied_outline", "log_fault", "predecessors", "held_levels", "failing_timers", "history")
    class RoundTripsMsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: float
        def __init__(self, key: _Optional[str] = ..., value: _Optional[float] = ...) -> None: ...
    class SlowTransfersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: SlowTransfer
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[SlowTransfer, _Mapping]] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    LEADER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INDEX_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_INDEX_FIELD_NUMBER: _ClassVar[int]
    STATE_HASH_FIELD_NUMBER: _ClassVar[int]
    FSYNC_US_FIELD_NUMBER: _ClassVar[int]
    TERMS_SEEN_FIELD_NUMBER: _ClassVar[int]
    RESIDENT_BYTES_FIELD_NUMBER: _ClassVar[int]
    LAST_CONTACT_MS_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_LEVELS_FIELD_NUMBER: _ClassVar[int]
    NEWEST_LEVELS_FIELD_NUMBER: _ClassVar[int]
    SERVER_ROLE_FIELD_NUMBER: _ClassVar[int]
    ORDER_ENTRY_FIELD_NUMBER: _ClassVar[int]
    CLOCK_OFFSET_MS_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_ENDS_AT_FIELD_NUMBER: _ClassVar[int]
    AUTHORITY_ENDS_AT_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    CLASSES_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FAULT_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOTTING_VOTER_FIELD_NUMBER: _ClassVar[int]
    ROUND_TRIPS_MS_FIELD_NUMBER: _ClassVar[int]
    COMMIT_STALL_MS_FIELD_NUMBER: _ClassVar[int]
    APPLY_IDLE_MS_FIELD_NUMBER: _ClassVar[int]
    EARLIER_COMMIT_INDEX_FIELD_NUMBER: _ClassVar[int]
    SLOW_TRANSFERS_FIELD_NUMBER: _ClassVar[int]
    AWAITED_VOTERS_FIELD_NUMBER: _ClassVar[int]
    APPLIED_OUTLINE_FIELD_NUMBER: _ClassVar[int]
    LOG_FAULT_FIELD_NUMBER: _ClassVar[int]
    PREDECESSORS_FIELD_NUMBER: _ClassVar[int]
    HELD_LEVELS_FIELD_NUMBER: _ClassVar[int]
    FAILING_TIMERS_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    id: str
    address: str
    role: str
    term: int
    leader_id: str
    leader_address: str
    first_index: int
    last_index: int
    commit_index: int
    applied_index: int
    snapshot_index: int
    state_hash: bytes
    fsync_us: float
    terms_seen: int
    resident_bytes: int
    last_contact_ms: int
    active_levels: FeatureLevels
    newest_levels: FeatureLevels
    server_role: ServerRole
    order_entry: str
    clock_offset_ms: float
    certificate_ends_at: int
    authority_ends_at: int
    cluster_id: str
    classes: bytes
    members: _containers.RepeatedScalarFieldContainer[str]
    time: int
    snapshot_fault: str
    snapshotting_voter: str
    round_trips_ms: _containers.ScalarMap[str, float]
    commit_stall_ms: int
    apply_idle_ms: int
    earlier_commit_index: int
    slow_transfers: _containers.MessageMap[str, SlowTransfer]
    awaited_voters: _containers.RepeatedScalarFieldContainer[str]
    applied_outline: _containers.RepeatedCompositeFieldContainer[AppliedEntry]
    log_fault: str
    predecessors: _containers.RepeatedScalarFieldContainer[str]
    held_levels: FeatureLevels
    failing_timers: _containers.RepeatedScalarFieldContainer[str]
    history: NodeHistory
    def __init__(self, id: _Optional[str] = ..., address: _Optional[str] = ..., role: _Optional[str] = ..., term: _Optional[int] = ..., leader_id: _Optional[str] = ..., leader_address: _Optional[str] = ..., first_index: _Optional[int] = ..., last_index: _Optional[int] = ..., commit_index: _Optional[int] = ..., applied_index: _Optional[int] = ..., snapshot_index: _Optional[int] = ..., state_hash: _Optional[bytes] = ..., fsync_us: _Optional[float] = ..., terms_seen: _Optional[int] = ..., resident_bytes: _Optional[int] = ..., last_contact_ms: _Optional[int] = ..., active_levels: _Optional[_Union[FeatureLevels, _Mapping]] = ..., newest_levels: _Optional[_Union[FeatureLevels, _Mapping]] = ..., server_role: _Optional[_Union[ServerRole, str]] = ..., order_entry: _Optional[str] = ..., clock_offset_ms: _Optional[float] = ..., certificate_ends_at: _Optional[int] = ..., authority_ends_at: _Optional[int] = ..., cluster_id: _Optional[str] = ..., classes: _Optional[bytes] = ..., members: _Optional[_Iterable[str]] = ..., time: _Optional[int] = ..., snapshot_fault: _Optional[str] = ..., snapshotting_voter: _Optional[str] = ..., round_trips_ms: _Optional[_Mapping[str, float]] = ..., commit_stall_ms: _Optional[int] = ..., apply_idle_ms: _Optional[int] = ..., earlier_commit_index: _Optional[int] = ..., slow_transfers: _Optional[_Mapping[str, SlowTransfer]] = ..., awaited_voters: _Optional[_Iterable[str]] = ..., applied_outline: _Optional[_Iterable[_Union[AppliedEntry, _Mapping]]] = ..., log_fault: _Optional[str] = ..., predecessors: _Optional[_Iterable[str]] = ..., held_levels: _Optional[_Union[FeatureLevels, _Mapping]] = ..., failing_timers: _Optional[_Iterable[str]] = ..., history: _Optional[_Union[NodeHistory, _Mapping]] = ...) -> None: ...

class NodeHistory(_message.Message):
    __slots__ = ("last_term", "last_index", "members", "previous_members", "has_debt")
    LAST_TERM_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    HAS_DEBT_FIELD_NUMBER: _ClassVar[int]
    last_term: int
    last_index: int
    members: _containers.RepeatedCompositeFieldContainer[ClusterMember]
    previous_members: _containers.RepeatedCompositeFieldContainer[ClusterMember]
    has_debt: bool
    def __init__(self, last_term: _Optional[int] = ..., last_index: _Optional[int] = ..., members: _Optional[_Iterable[_Union[ClusterMember, _Mapping]]] = ..., previous_members: _Optional[_Iterable[_Union[ClusterMember, _Mapping]]] = ..., has_debt: _Optional[bool] = ...) -> None: ...

class ClusterMember(_message.Message):
    __slots__ = ("id", "address", "is_voter")
    ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    IS_VOTER_FIELD_NUMBER: _ClassVar[int]
    id: str
    address: str
    is_voter: bool
    def __init__(self, id: _Optional[str] = ..., address: _Optional[str] = ..., is_voter: _Optional[bool] = ...) -> None: ...

class AppliedEntry(_message.Message):
    __slots__ = ("term", "index", "stamp")
    TERM_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    STAMP_FIELD_NUMBER: _ClassVar[int]
    term: int
    index: int
    stamp: int
    def __init__(self, term: _Optional[int] = ..., index: _Optional[int] = ..., stamp: _Optional[int] = ...) -> None: ...

class SlowTransfer(_message.Message):
    __slots__ = ("is_snapshot", "entry_bytes")
    IS_SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    ENTRY_BYTES_FIELD_NUMBER: _ClassVar[int]
    is_snapshot: bool
    entry_bytes: int
    def __init__(self, is_snapshot: _Optional[bool] = ..., entry_bytes: _Optional[int] = ...) -> None: ...

class FeatureLevels(_message.Message):
    __slots__ = ("library", "machine")
    LIBRARY_FIELD_NUMBER: _ClassVar[int]
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    library: int
    machine: int
    def __init__(self, library: _Optional[int] = ..., machine: _Optional[int] = ...) -> None: ...

class UpgradeRequest(_message.Message):
    __slots__ = ("levels", "dry_run")
    LEVELS_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    levels: FeatureLevels
    dry_run: bool
    def __init__(self, levels: _Optional[_Union[FeatureLevels, _Mapping]] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class UpgradeResponse(_message.Message):
    __slots__ = ("before", "after", "index", "members")
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    before: FeatureLevels
    after: FeatureLevels
    index: int
    members: _containers.RepeatedCompositeFieldContainer[MemberLevels]
    def __init__(self, before: _Optional[_Union[FeatureLevels, _Mapping]] = ..., after: _Optional[_Union[FeatureLevels, _Mapping]] = ..., index: _Optional[int] = ..., members: _Optional[_Iterable[_Union[MemberLevels, _Mapping]]] = ...) -> None: ...

class BackupRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class BackupResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class TraceRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TraceResponse(_message.Message):
    __slots__ = ("index", "node", "logged_us", "durable_us", "acknowledged_us", "committed_us", "executed_us")
    class AcknowledgedUsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: float
        def __init__(self, key: _Optional[str] = ..., value: _Optional[float] = ...) -> None: ...
    INDEX_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    LOGGED_US_FIELD_NUMBER: _ClassVar[int]
    DURABLE_US_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_US_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_US_FIELD_NUMBER: _ClassVar[int]
    EXECUTED_US_FIELD_NUMBER: _ClassVar[int]
    index: int
    node: str
    logged_us: float
    durable_us: float
    acknowledged_us: _containers.ScalarMap[str, float]
    committed_us: float
    executed_us: float
    def __init__(self, index: _Optional[int] = ..., node: _Optional[str] = ..., logged_us: _Optional[float] = ..., durable_us: _Optional[float] = ..., acknowledged_us: _Optional[_Mapping[str, float]] = ..., committed_us: _Optional[float] = ..., executed_us: _Optional[float] = ...) -> None: ...

class MemberLevels(_message.Message):
    __slots__ = ("id", "address", "newest")
    ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    NEWEST_FIELD_NUMBER: _ClassVar[int]
    id: str
    address: str
    newest: FeatureLevels
    def __init__(self, id: _Optional[str] = ..., address: _Optional[str] = ..., newest: _Optional[_Union[FeatureLevels, _Mapping]] = ...) -> None: ...
