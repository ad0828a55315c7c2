from matchengine.v1 import exchange_pb2 as _exchange_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class OrderKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ORDER_KIND_ANY: _ClassVar[OrderKind]
    ORDER_KIND_SECOND_LEG: _ClassVar[OrderKind]
    ORDER_KIND_CONDITIONAL: _ClassVar[OrderKind]
    ORDER_KIND_LIQUIDATION: _ClassVar[OrderKind]
ORDER_KIND_ANY: OrderKind
ORDER_KIND_SECOND_LEG: OrderKind
ORDER_KIND_CONDITIONAL: OrderKind
ORDER_KIND_LIQUIDATION: OrderKind

class Paging(_message.Message):
    __slots__ = ("limit", "after", "newest")
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    NEWEST_FIELD_NUMBER: _ClassVar[int]
    limit: int
    after: bytes
    newest: bool
    def __init__(self, limit: _Optional[int] = ..., after: _Optional[bytes] = ..., newest: _Optional[bool] = ...) -> None: ...

class ReportQuery(_message.Message):
    __slots__ = ("account", "trader", "all_accounts", "symbol", "from_time", "to_time", "order_id", "client_id", "first_order_id", "first_trade_id", "executions", "paging", "cl_ord_id", "packed", "events", "before_order_id", "kind")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    TRADER_FIELD_NUMBER: _ClassVar[int]
    ALL_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    FROM_TIME_FIELD_NUMBER: _ClassVar[int]
    TO_TIME_FIELD_NUMBER: _ClassVar[int]
    ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    FIRST_ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    FIRST_TRADE_ID_FIELD_NUMBER: _ClassVar[int]
    EXECUTIONS_FIELD_NUMBER: _ClassVar[int]
    PAGING_FIELD_NUMBER: _ClassVar[int]
    CL_ORD_ID_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    BEFORE_ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    account: int
    trader: str
    all_accounts: bool
    symbol: str
    from_time: int
    to_time: int
    order_id: int
    client_id: str
    first_order_id: int
    first_trade_id: int
    executions: bool
    paging: Paging
    cl_ord_id: int
    packed: bool
    events: bool
    before_order_id: int
    kind: OrderKind
    def __init__(self, account: _Optional[int] = ..., trader: _Optional[str] = ..., all_accounts: _Optional[bool] = ..., symbol: _Optional[str] = ..., from_time: _Optional[int] = ..., to_time: _Optional[int] = ..., order_id: _Optional[int] = ..., client_id: _Optional[str] = ..., first_order_id: _Optional[int] = ..., first_trade_id: _Optional[int] = ..., executions: _Optional[bool] = ..., paging: _Optional[_Union[Paging, _Mapping]] = ..., cl_ord_id: _Optional[int] = ..., packed: _Optional[bool] = ..., events: _Optional[bool] = ..., before_order_id: _Optional[int] = ..., kind: _Optional[_Union[OrderKind, str]] = ...) -> None: ...

class ReportPage(_message.Message):
    __slots__ = ("reports", "next", "more", "complete_since", "index", "has_loss", "packed", "busted_trade_ids")
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    HAS_LOSS_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    BUSTED_TRADE_IDS_FIELD_NUMBER: _ClassVar[int]
    reports: _containers.RepeatedCompositeFieldContainer[_exchange_pb2.Report]
    next: bytes
    more: bool
    complete_since: int
    index: int
    has_loss: bool
    packed: _exchange_pb2.PackedReports
    busted_trade_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, reports: _Optional[_Iterable[_Union[_exchange_pb2.Report, _Mapping]]] = ..., next: _Optional[bytes] = ..., more: _Optional[bool] = ..., complete_since: _Optional[int] = ..., index: _Optional[int] = ..., has_loss: _Optional[bool] = ..., packed: _Optional[_Union[_exchange_pb2.PackedReports, _Mapping]] = ..., busted_trade_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class MovementQuery(_message.Message):
    __slots__ = ("account", "trader", "all_accounts", "asset", "from_time", "to_time", "paging", "packed")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    TRADER_FIELD_NUMBER: _ClassVar[int]
    ALL_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    FROM_TIME_FIELD_NUMBER: _ClassVar[int]
    TO_TIME_FIELD_NUMBER: _ClassVar[int]
    PAGING_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    account: int
    trader: str
    all_accounts: bool
    asset: str
    from_time: int
    to_time: int
    paging: Paging
    packed: bool
    def __init__(self, account: _Optional[int] = ..., trader: _Optional[str] = ..., all_accounts: _Optional[bool] = ..., asset: _Optional[str] = ..., from_time: _Optional[int] = ..., to_time: _Optional[int] = ..., paging: _Optional[_Union[Paging, _Mapping]] = ..., packed: _Optional[bool] = ...) -> None: ...

class Movement(_message.Message):
    __slots__ = ("account", "asset", "kind", "amount", "balance", "reserved", "sequence", "index", "exchange_time", "symbol", "order_id", "trade_id", "other_account", "source", "number")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    BALANCE_FIELD_NUMBER: _ClassVar[int]
    RESERVED_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    TRADE_ID_FIELD_NUMBER: _ClassVar[int]
    OTHER_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    account: int
    asset: str
    kind: _exchange_pb2.ChangeKind
    amount: str
    balance: str
    reserved: str
    sequence: int
    index: int
    exchange_time: int
    symbol: str
    order_id: int
    trade_id: int
    other_account: int
    source: str
    number: int
    def __init__(self, account: _Optional[int] = ..., asset: _Optional[str] = ..., kind: _Optional[_Union[_exchange_pb2.ChangeKind, str]] = ..., amount: _Optional[str] = ..., balance: _Optional[str] = ..., reserved: _Optional[str] = ..., sequence: _Optional[int] = ..., index: _Optional[int] = ..., exchange_time: _Optional[int] = ..., symbol: _Optional[str] = ..., order_id: _Optional[int] = ..., trade_id: _Optional[int] = ..., other_account: _Optional[int] = ..., source: _Optional[str] = ..., number: _Optional[int] = ...) -> None: ...

class PackedMovements(_message.Message):
    __slots__ = ("records", "assets", "symbols")
    class SymbolsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: str
        def __init__(self, key: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    ASSETS_FIELD_NUMBER: _ClassVar[int]
    SYMBOLS_FIELD_NUMBER: _ClassVar[int]
    records: bytes
    assets: _containers.RepeatedCompositeFieldContainer[_exchange_pb2.Asset]
    symbols: _containers.ScalarMap[int, str]
    def __init__(self, records: _Optional[bytes] = ..., assets: _Optional[_Iterable[_Union[_exchange_pb2.Asset, _Mapping]]] = ..., symbols: _Optional[_Mapping[int, str]] = ...) -> None: ...

class MovementPage(_message.Message):
    __slots__ = ("movements", "next", "more", "complete_since", "index", "has_loss", "packed")
    MOVEMENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    HAS_LOSS_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    movements: _containers.RepeatedCompositeFieldContainer[Movement]
    next: bytes
    more: bool
    complete_since: int
    index: int
    has_loss: bool
    packed: PackedMovements
    def __init__(self, movements: _Optional[_Iterable[_Union[Movement, _Mapping]]] = ..., next: _Optional[bytes] = ..., more: _Optional[bool] = ..., complete_since: _Optional[int] = ..., index: _Optional[int] = ..., has_loss: _Optional[bool] = ..., packed: _Optional[_Union[PackedMovements, _Mapping]] = ...) -> None: ...

class TradeQuery(_message.Message):
    __slots__ = ("symbol", "from_time", "to_time", "first_trade_id", "paging", "packed")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    FROM_TIME_FIELD_NUMBER: _ClassVar[int]
    TO_TIME_FIELD_NUMBER: _ClassVar[int]
    FIRST_TRADE_ID_FIELD_NUMBER: _ClassVar[int]
    PAGING_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    from_time: int
    to_time: int
    first_trade_id: int
    paging: Paging
    packed: bool
    def __init__(self, symbol: _Optional[str] = ..., from_time: _Optional[int] = ..., to_time: _Optional[int] = ..., first_trade_id: _Optional[int] = ..., paging: _Optional[_Union[Paging, _Mapping]] = ..., packed: _Optional[bool] = ...) -> None: ...

class PackedTrades(_message.Message):
    __slots__ = ("records", "instrument")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    INSTRUMENT_FIELD_NUMBER: _ClassVar[int]
    records: bytes
    instrument: _exchange_pb2.Instrument
    def __init__(self, records: _Optional[bytes] = ..., instrument: _Optional[_Union[_exchange_pb2.Instrument, _Mapping]] = ...) -> None: ...

class TradePage(_message.Message):
    __slots__ = ("trades", "next", "more", "complete_since", "index", "has_loss", "packed", "busted_trade_ids")
    TRADES_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    HAS_LOSS_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    BUSTED_TRADE_IDS_FIELD_NUMBER: _ClassVar[int]
    trades: _containers.RepeatedCompositeFieldContainer[_exchange_pb2.Trade]
    next: bytes
    more: bool
    complete_since: int
    index: int
    has_loss: bool
    packed: _containers.RepeatedCompositeFieldContainer[PackedTrades]
    busted_trade_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, trades: _Optional[_Iterable[_Union[_exchange_pb2.Trade, _Mapping]]] = ..., next: _Optional[bytes] = ..., more: _Optional[bool] = ..., complete_since: _Optional[int] = ..., index: _Optional[int] = ..., has_loss: _Optional[bool] = ..., packed: _Optional[_Iterable[_Union[PackedTrades, _Mapping]]] = ..., busted_trade_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class CandleQuery(_message.Message):
    __slots__ = ("symbol", "from_time", "to_time", "interval", "origin", "paging")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    FROM_TIME_FIELD_NUMBER: _ClassVar[int]
    TO_TIME_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    PAGING_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    from_time: int
    to_time: int
    interval: int
    origin: int
    paging: Paging
    def __init__(self, symbol: _Optional[str] = ..., from_time: _Optional[int] = ..., to_time: _Optional[int] = ..., interval: _Optional[int] = ..., origin: _Optional[int] = ..., paging: _Optional[_Union[Paging, _Mapping]] = ...) -> None: ...

class Candle(_message.Message):
    __slots__ = ("time", "open", "high", "low", "close", "volume", "notional", "trades", "first_trade_id", "last_trade_id", "taker_buy_volume", "taker_buy_notional")
    TIME_FIELD_NUMBER: _ClassVar[int]
    OPEN_FIELD_NUMBER: _ClassVar[int]
    HIGH_FIELD_NUMBER: _ClassVar[int]
    LOW_FIELD_NUMBER: _ClassVar[int]
    CLOSE_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    NOTIONAL_FIELD_NUMBER: _ClassVar[int]
    TRADES_FIELD_NUMBER: _ClassVar[int]
    FIRST_TRADE_ID_FIELD_NUMBER: _ClassVar[int]
    LAST_TRADE_ID_FIELD_NUMBER: _ClassVar[int]
    TAKER_BUY_VOLUME_FIELD_NUMBER: _ClassVar[int]
    TAKER_BUY_NOTIONAL_FIELD_NUMBER: _ClassVar[int]
    time: int
    open: str
    high: str
    low: str
    close: str
    volume: str
    notional: str
    trades: int
    first_trade_id: int
    last_trade_id: int
    taker_buy_volume: str
    taker_buy_notional: str
    def __init__(self, time: _Optional[int] = ..., open: _Optional[str] = ..., high: _Optional[str] = ..., low: _Optional[str] = ..., close: _Optional[str] = ..., volume: _Optional[str] = ..., notional: _Optional[str] = ..., trades: _Optional[int] = ..., first_trade_id: _Optional[int] = ..., last_trade_id: _Optional[int] = ..., taker_buy_volume: _Optional[str] = ..., taker_buy_notional: _Optional[str] = ...) -> None: ...

class TradeWindow(_message.Message):
    __slots__ = ("sums", "last")
    SUMS_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    sums: Candle
    last: _exchange_pb2.Trade
    def __init__(self, sums: _Optional[_Union[Candle, _Mapping]] = ..., last: _Optional[_Union[_exchange_pb2.Trade, _Mapping]] = ...) -> None: ...

class CandlePage(_message.Message):
    __slots__ = ("candles", "next", "more", "complete_since", "index", "has_loss")
    CANDLES_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    HAS_LOSS_FIELD_NUMBER: _ClassVar[int]
    candles: _containers.RepeatedCompositeFieldContainer[Candle]
    next: bytes
    more: bool
    complete_since: int
    index: int
    has_loss: bool
    def __init__(self, candles: _Optional[_Iterable[_Union[Candle, _Mapping]]] = ..., next: _Optional[bytes] = ..., more: _Optional[bool] = ..., complete_since: _Optional[int] = ..., index: _Optional[int] = ..., has_loss: _Optional[bool] = ...) -> None: ...

class DropCopyRequest(_message.Message):
    __slots__ = ("after", "until")
    AFTER_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    after: int
    until: int
    def __init__(self, after: _Optional[int] = ..., until: _Optional[int] = ...) -> None: ...

class DropCopyResponse(_message.Message):
    __slots__ = ("reports", "index", "more", "gap_until", "complete_since")
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    GAP_UNTIL_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    reports: _containers.RepeatedCompositeFieldContainer[_exchange_pb2.Report]
    index: int
    more: bool
    gap_until: int
    complete_since: int
    def __init__(self, reports: _Optional[_Iterable[_Union[_exchange_pb2.Report, _Mapping]]] = ..., index: _Optional[int] = ..., more: _Optional[bool] = ..., gap_until: _Optional[int] = ..., complete_since: _Optional[int] = ...) -> None: ...

class BatchesRequest(_message.Message):
    __slots__ = ("after", "until", "commands", "reports", "updates", "compressed")
    AFTER_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    COMMANDS_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    UPDATES_FIELD_NUMBER: _ClassVar[int]
    COMPRESSED_FIELD_NUMBER: _ClassVar[int]
    after: int
    until: int
    commands: bool
    reports: bool
    updates: bool
    compressed: bool
    def __init__(self, after: _Optional[int] = ..., until: _Optional[int] = ..., commands: _Optional[bool] = ..., reports: _Optional[bool] = ..., updates: _Optional[bool] = ..., compressed: _Optional[bool] = ...) -> None: ...

class JournalBatch(_message.Message):
    __slots__ = ("index", "exchange_time", "command", "level", "appended_at", "client", "reports", "updates", "more", "marks")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    APPENDED_AT_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    UPDATES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    MARKS_FIELD_NUMBER: _ClassVar[int]
    index: int
    exchange_time: int
    command: bytes
    level: int
    appended_at: int
    client: str
    reports: bytes
    updates: bytes
    more: bool
    marks: bytes
    def __init__(self, index: _Optional[int] = ..., exchange_time: _Optional[int] = ..., command: _Optional[bytes] = ..., level: _Optional[int] = ..., appended_at: _Optional[int] = ..., client: _Optional[str] = ..., reports: _Optional[bytes] = ..., updates: _Optional[bytes] = ..., more: _Optional[bool] = ..., marks: _Optional[bytes] = ...) -> None: ...

class BatchesResponse(_message.Message):
    __slots__ = ("batches", "index", "instruments", "complete_since", "assets", "compressed")
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    INSTRUMENTS_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    ASSETS_FIELD_NUMBER: _ClassVar[int]
    COMPRESSED_FIELD_NUMBER: _ClassVar[int]
    batches: _containers.RepeatedCompositeFieldContainer[JournalBatch]
    index: int
    instruments: _containers.RepeatedCompositeFieldContainer[_exchange_pb2.Instrument]
    complete_since: int
    assets: _containers.RepeatedCompositeFieldContainer[_exchange_pb2.Asset]
    compressed: bytes
    def __init__(self, batches: _Optional[_Iterable[_Union[JournalBatch, _Mapping]]] = ..., index: _Optional[int] = ..., instruments: _Optional[_Iterable[_Union[_exchange_pb2.Instrument, _Mapping]]] = ..., complete_since: _Optional[int] = ..., assets: _Optional[_Iterable[_Union[_exchange_pb2.Asset, _Mapping]]] = ..., compressed: _Optional[bytes] = ...) -> None: ...

class JournalStatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AcceptLossRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class IndexRange(_message.Message):
    __slots__ = ("after", "until")
    AFTER_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    after: int
    until: int
    def __init__(self, after: _Optional[int] = ..., until: _Optional[int] = ...) -> None: ...

class JournalStatus(_message.Message):
    __slots__ = ("complete_after", "complete_since", "missing", "durable", "index", "bytes", "dropped", "is_on_disk", "max_bytes", "max_age", "free_bytes", "is_repairing", "accepted", "unrecorded", "without_checkpoint")
    COMPLETE_AFTER_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    DURABLE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELD_NUMBER: _ClassVar[int]
    IS_ON_DISK_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_AGE_FIELD_NUMBER: _ClassVar[int]
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    IS_REPAIRING_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    UNRECORDED_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    complete_after: int
    complete_since: int
    missing: _containers.RepeatedCompositeFieldContainer[IndexRange]
    durable: int
    index: int
    bytes: int
    dropped: int
    is_on_disk: bool
    max_bytes: int
    max_age: int
    free_bytes: int
    is_repairing: bool
    accepted: _containers.RepeatedCompositeFieldContainer[IndexRange]
    unrecorded: _containers.RepeatedCompositeFieldContainer[IndexRange]
    without_checkpoint: _containers.RepeatedCompositeFieldContainer[IndexRange]
    def __init__(self, complete_after: _Optional[int] = ..., complete_since: _Optional[int] = ..., missing: _Optional[_Iterable[_Union[IndexRange, _Mapping]]] = ..., durable: _Optional[int] = ..., index: _Optional[int] = ..., bytes: _Optional[int] = ..., dropped: _Optional[int] = ..., is_on_disk: _Optional[bool] = ..., max_bytes: _Optional[int] = ..., max_age: _Optional[int] = ..., free_bytes: _Optional[int] = ..., is_repairing: _Optional[bool] = ..., accepted: _Optional[_Iterable[_Union[IndexRange, _Mapping]]] = ..., unrecorded: _Optional[_Iterable[_Union[IndexRange, _Mapping]]] = ..., without_checkpoint: _Optional[_Iterable[_Union[IndexRange, _Mapping]]] = ...) -> None: ...

class CheckpointsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class JournalCheckpoint(_message.Message):
    __slots__ = ("index", "exchange_time", "bytes")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    index: int
    exchange_time: int
    bytes: int
    def __init__(self, index: _Optional[int] = ..., exchange_time: _Optional[int] = ..., bytes: _Optional[int] = ...) -> None: ...

class CheckpointsResponse(_message.Message):
    __slots__ = ("checkpoints",)
    CHECKPOINTS_FIELD_NUMBER: _ClassVar[int]
    checkpoints: _containers.RepeatedCompositeFieldContainer[JournalCheckpoint]
    def __init__(self, checkpoints: _Optional[_Iterable[_Union[JournalCheckpoint, _Mapping]]] = ...) -> None: ...

class CheckpointRequest(_message.Message):
    __slots__ = ("index", "compressed")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COMPRESSED_FIELD_NUMBER: _ClassVar[int]
    index: int
    compressed: bool
    def __init__(self, index: _Optional[int] = ..., compressed: _Optional[bool] = ...) -> None: ...

class CheckpointResponse(_message.Message):
    __slots__ = ("data", "compressed")
    DATA_FIELD_NUMBER: _ClassVar[int]
    COMPRESSED_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    compressed: bytes
    def __init__(self, data: _Optional[bytes] = ..., compressed: _Optional[bytes] = ...) -> None: ...
