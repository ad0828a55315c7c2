from matchengine.v1 import exchange_pb2 as _exchange_pb2
from matchengine.v1 import machine_pb2 as _machine_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Lease(_message.Message):
    __slots__ = ("name", "value")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    name: bytes
    value: bytes
    def __init__(self, name: _Optional[bytes] = ..., value: _Optional[bytes] = ...) -> None: ...

class Bracket(_message.Message):
    __slots__ = ("cap", "max_leverage", "maintenance_rate", "maintenance_amount")
    CAP_FIELD_NUMBER: _ClassVar[int]
    MAX_LEVERAGE_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_RATE_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_AMOUNT_FIELD_NUMBER: _ClassVar[int]
    cap: str
    max_leverage: int
    maintenance_rate: int
    maintenance_amount: str
    def __init__(self, cap: _Optional[str] = ..., max_leverage: _Optional[int] = ..., maintenance_rate: _Optional[int] = ..., maintenance_amount: _Optional[str] = ...) -> None: ...

class ContractTerms(_message.Message):
    __slots__ = ("asset", "fund_account", "fee_account", "maker_fee", "taker_fee", "min_notional", "funding_hours", "brackets")
    ASSET_FIELD_NUMBER: _ClassVar[int]
    FUND_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    FEE_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    MAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    TAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    MIN_NOTIONAL_FIELD_NUMBER: _ClassVar[int]
    FUNDING_HOURS_FIELD_NUMBER: _ClassVar[int]
    BRACKETS_FIELD_NUMBER: _ClassVar[int]
    asset: str
    fund_account: int
    fee_account: int
    maker_fee: int
    taker_fee: int
    min_notional: str
    funding_hours: int
    brackets: _containers.RepeatedCompositeFieldContainer[Bracket]
    def __init__(self, asset: _Optional[str] = ..., fund_account: _Optional[int] = ..., fee_account: _Optional[int] = ..., maker_fee: _Optional[int] = ..., taker_fee: _Optional[int] = ..., min_notional: _Optional[str] = ..., funding_hours: _Optional[int] = ..., brackets: _Optional[_Iterable[_Union[Bracket, _Mapping]]] = ...) -> None: ...

class ListContractRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "symbol", "tick_size", "lot_size", "terms")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    TICK_SIZE_FIELD_NUMBER: _ClassVar[int]
    LOT_SIZE_FIELD_NUMBER: _ClassVar[int]
    TERMS_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    symbol: str
    tick_size: str
    lot_size: str
    terms: ContractTerms
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., symbol: _Optional[str] = ..., tick_size: _Optional[str] = ..., lot_size: _Optional[str] = ..., terms: _Optional[_Union[ContractTerms, _Mapping]] = ...) -> None: ...

class SetRatesRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "symbol", "mark_price", "funding_rate", "replaced_mark")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    MARK_PRICE_FIELD_NUMBER: _ClassVar[int]
    FUNDING_RATE_FIELD_NUMBER: _ClassVar[int]
    REPLACED_MARK_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    symbol: str
    mark_price: str
    funding_rate: str
    replaced_mark: str
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., symbol: _Optional[str] = ..., mark_price: _Optional[str] = ..., funding_rate: _Optional[str] = ..., replaced_mark: _Optional[str] = ...) -> None: ...

class SetExemptRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "accounts", "exempt")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    EXEMPT_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    accounts: _containers.RepeatedScalarFieldContainer[int]
    exempt: bool
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., accounts: _Optional[_Iterable[int]] = ..., exempt: _Optional[bool] = ...) -> None: ...

class FuturesChangeResponse(_message.Message):
    __slots__ = ("sequence", "status", "reason", "text")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    reason: str
    text: str
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., reason: _Optional[str] = ..., text: _Optional[str] = ...) -> None: ...

class ContractsRequest(_message.Message):
    __slots__ = ("symbol", "with_fundings", "fundings")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    WITH_FUNDINGS_FIELD_NUMBER: _ClassVar[int]
    FUNDINGS_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    with_fundings: bool
    fundings: FundingQuery
    def __init__(self, symbol: _Optional[str] = ..., with_fundings: _Optional[bool] = ..., fundings: _Optional[_Union[FundingQuery, _Mapping]] = ...) -> None: ...

class FundingQuery(_message.Message):
    __slots__ = ("symbols", "from_time", "to_time", "limit", "newest")
    SYMBOLS_FIELD_NUMBER: _ClassVar[int]
    FROM_TIME_FIELD_NUMBER: _ClassVar[int]
    TO_TIME_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    NEWEST_FIELD_NUMBER: _ClassVar[int]
    symbols: _containers.RepeatedScalarFieldContainer[str]
    from_time: int
    to_time: int
    limit: int
    newest: bool
    def __init__(self, symbols: _Optional[_Iterable[str]] = ..., from_time: _Optional[int] = ..., to_time: _Optional[int] = ..., limit: _Optional[int] = ..., newest: _Optional[bool] = ...) -> None: ...

class FundingPage(_message.Message):
    __slots__ = ("fundings", "symbols")
    FUNDINGS_FIELD_NUMBER: _ClassVar[int]
    SYMBOLS_FIELD_NUMBER: _ClassVar[int]
    fundings: _containers.RepeatedCompositeFieldContainer[PastFunding]
    symbols: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, fundings: _Optional[_Iterable[_Union[PastFunding, _Mapping]]] = ..., symbols: _Optional[_Iterable[str]] = ...) -> None: ...

class PastFunding(_message.Message):
    __slots__ = ("time", "funding_rate", "mark_price")
    TIME_FIELD_NUMBER: _ClassVar[int]
    FUNDING_RATE_FIELD_NUMBER: _ClassVar[int]
    MARK_PRICE_FIELD_NUMBER: _ClassVar[int]
    time: int
    funding_rate: str
    mark_price: str
    def __init__(self, time: _Optional[int] = ..., funding_rate: _Optional[str] = ..., mark_price: _Optional[str] = ...) -> None: ...

class Contract(_message.Message):
    __slots__ = ("instrument", "terms", "mark_price", "is_pinned", "last_price", "funding_rate", "next_funding_time", "open_interest", "fundings", "highest_price", "largest_position", "highest_own_taker_fee")
    INSTRUMENT_FIELD_NUMBER: _ClassVar[int]
    TERMS_FIELD_NUMBER: _ClassVar[int]
    MARK_PRICE_FIELD_NUMBER: _ClassVar[int]
    IS_PINNED_FIELD_NUMBER: _ClassVar[int]
    LAST_PRICE_FIELD_NUMBER: _ClassVar[int]
    FUNDING_RATE_FIELD_NUMBER: _ClassVar[int]
    NEXT_FUNDING_TIME_FIELD_NUMBER: _ClassVar[int]
    OPEN_INTEREST_FIELD_NUMBER: _ClassVar[int]
    FUNDINGS_FIELD_NUMBER: _ClassVar[int]
    HIGHEST_PRICE_FIELD_NUMBER: _ClassVar[int]
    LARGEST_POSITION_FIELD_NUMBER: _ClassVar[int]
    HIGHEST_OWN_TAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    instrument: _exchange_pb2.Instrument
    terms: ContractTerms
    mark_price: str
    is_pinned: bool
    last_price: str
    funding_rate: str
    next_funding_time: int
    open_interest: str
    fundings: _containers.RepeatedCompositeFieldContainer[PastFunding]
    highest_price: str
    largest_position: str
    highest_own_taker_fee: int
    def __init__(self, instrument: _Optional[_Union[_exchange_pb2.Instrument, _Mapping]] = ..., terms: _Optional[_Union[ContractTerms, _Mapping]] = ..., mark_price: _Optional[str] = ..., is_pinned: _Optional[bool] = ..., last_price: _Optional[str] = ..., funding_rate: _Optional[str] = ..., next_funding_time: _Optional[int] = ..., open_interest: _Optional[str] = ..., fundings: _Optional[_Iterable[_Union[PastFunding, _Mapping]]] = ..., highest_price: _Optional[str] = ..., largest_position: _Optional[str] = ..., highest_own_taker_fee: _Optional[int] = ...) -> None: ...

class ContractsResponse(_message.Message):
    __slots__ = ("contracts", "index", "exchange_time", "fundings")
    CONTRACTS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    FUNDINGS_FIELD_NUMBER: _ClassVar[int]
    contracts: _containers.RepeatedCompositeFieldContainer[Contract]
    index: int
    exchange_time: int
    fundings: FundingPage
    def __init__(self, contracts: _Optional[_Iterable[_Union[Contract, _Mapping]]] = ..., index: _Optional[int] = ..., exchange_time: _Optional[int] = ..., fundings: _Optional[_Union[FundingPage, _Mapping]] = ...) -> None: ...

class FuturesPosition(_message.Message):
    __slots__ = ("account", "symbol", "position_side", "quantity", "notional", "entry_price", "break_even_price", "mark_price", "liquidation_price", "unrealized_profit", "realized_profit", "leverage", "isolated", "isolated_wallet", "position_margin", "order_margin", "maintenance_margin", "bid_notional", "ask_notional", "update_time")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    POSITION_SIDE_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_FIELD_NUMBER: _ClassVar[int]
    NOTIONAL_FIELD_NUMBER: _ClassVar[int]
    ENTRY_PRICE_FIELD_NUMBER: _ClassVar[int]
    BREAK_EVEN_PRICE_FIELD_NUMBER: _ClassVar[int]
    MARK_PRICE_FIELD_NUMBER: _ClassVar[int]
    LIQUIDATION_PRICE_FIELD_NUMBER: _ClassVar[int]
    UNREALIZED_PROFIT_FIELD_NUMBER: _ClassVar[int]
    REALIZED_PROFIT_FIELD_NUMBER: _ClassVar[int]
    LEVERAGE_FIELD_NUMBER: _ClassVar[int]
    ISOLATED_FIELD_NUMBER: _ClassVar[int]
    ISOLATED_WALLET_FIELD_NUMBER: _ClassVar[int]
    POSITION_MARGIN_FIELD_NUMBER: _ClassVar[int]
    ORDER_MARGIN_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_MARGIN_FIELD_NUMBER: _ClassVar[int]
    BID_NOTIONAL_FIELD_NUMBER: _ClassVar[int]
    ASK_NOTIONAL_FIELD_NUMBER: _ClassVar[int]
    UPDATE_TIME_FIELD_NUMBER: _ClassVar[int]
    account: int
    symbol: str
    position_side: _exchange_pb2.PositionSide
    quantity: str
    notional: str
    entry_price: str
    break_even_price: str
    mark_price: str
    liquidation_price: str
    unrealized_profit: str
    realized_profit: str
    leverage: int
    isolated: bool
    isolated_wallet: str
    position_margin: str
    order_margin: str
    maintenance_margin: str
    bid_notional: str
    ask_notional: str
    update_time: int
    def __init__(self, account: _Optional[int] = ..., symbol: _Optional[str] = ..., position_side: _Optional[_Union[_exchange_pb2.PositionSide, str]] = ..., quantity: _Optional[str] = ..., notional: _Optional[str] = ..., entry_price: _Optional[str] = ..., break_even_price: _Optional[str] = ..., mark_price: _Optional[str] = ..., liquidation_price: _Optional[str] = ..., unrealized_profit: _Optional[str] = ..., realized_profit: _Optional[str] = ..., leverage: _Optional[int] = ..., isolated: _Optional[bool] = ..., isolated_wallet: _Optional[str] = ..., position_margin: _Optional[str] = ..., order_margin: _Optional[str] = ..., maintenance_margin: _Optional[str] = ..., bid_notional: _Optional[str] = ..., ask_notional: _Optional[str] = ..., update_time: _Optional[int] = ...) -> None: ...

class ContractSettings(_message.Message):
    __slots__ = ("symbol", "leverage", "isolated", "max_notional")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    LEVERAGE_FIELD_NUMBER: _ClassVar[int]
    ISOLATED_FIELD_NUMBER: _ClassVar[int]
    MAX_NOTIONAL_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    leverage: int
    isolated: bool
    max_notional: str
    def __init__(self, symbol: _Optional[str] = ..., leverage: _Optional[int] = ..., isolated: _Optional[bool] = ..., max_notional: _Optional[str] = ...) -> None: ...

class WalletResponse(_message.Message):
    __slots__ = ("asset", "wallet", "cross_wallet", "unrealized_profit", "cross_unrealized_profit", "position_margin", "order_margin", "maintenance_margin", "available", "withdrawable", "hedge_mode", "exempt", "settings", "positions", "update_time", "sequence", "index", "unearned")
    ASSET_FIELD_NUMBER: _ClassVar[int]
    WALLET_FIELD_NUMBER: _ClassVar[int]
    CROSS_WALLET_FIELD_NUMBER: _ClassVar[int]
    UNREALIZED_PROFIT_FIELD_NUMBER: _ClassVar[int]
    CROSS_UNREALIZED_PROFIT_FIELD_NUMBER: _ClassVar[int]
    POSITION_MARGIN_FIELD_NUMBER: _ClassVar[int]
    ORDER_MARGIN_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_MARGIN_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    WITHDRAWABLE_FIELD_NUMBER: _ClassVar[int]
    HEDGE_MODE_FIELD_NUMBER: _ClassVar[int]
    EXEMPT_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    UPDATE_TIME_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    UNEARNED_FIELD_NUMBER: _ClassVar[int]
    asset: str
    wallet: str
    cross_wallet: str
    unrealized_profit: str
    cross_unrealized_profit: str
    position_margin: str
    order_margin: str
    maintenance_margin: str
    available: str
    withdrawable: str
    hedge_mode: bool
    exempt: bool
    settings: _containers.RepeatedCompositeFieldContainer[ContractSettings]
    positions: _containers.RepeatedCompositeFieldContainer[FuturesPosition]
    update_time: int
    sequence: int
    index: int
    unearned: str
    def __init__(self, asset: _Optional[str] = ..., wallet: _Optional[str] = ..., cross_wallet: _Optional[str] = ..., unrealized_profit: _Optional[str] = ..., cross_unrealized_profit: _Optional[str] = ..., position_margin: _Optional[str] = ..., order_margin: _Optional[str] = ..., maintenance_margin: _Optional[str] = ..., available: _Optional[str] = ..., withdrawable: _Optional[str] = ..., hedge_mode: _Optional[bool] = ..., exempt: _Optional[bool] = ..., settings: _Optional[_Iterable[_Union[ContractSettings, _Mapping]]] = ..., positions: _Optional[_Iterable[_Union[FuturesPosition, _Mapping]]] = ..., update_time: _Optional[int] = ..., sequence: _Optional[int] = ..., index: _Optional[int] = ..., unearned: _Optional[str] = ...) -> None: ...

class PositionsRequest(_message.Message):
    __slots__ = ("symbol", "first_account")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    FIRST_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    first_account: int
    def __init__(self, symbol: _Optional[str] = ..., first_account: _Optional[int] = ...) -> None: ...

class PositionsResponse(_message.Message):
    __slots__ = ("positions", "conditional_orders", "next_account", "index")
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    CONDITIONAL_ORDERS_FIELD_NUMBER: _ClassVar[int]
    NEXT_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    positions: _containers.RepeatedCompositeFieldContainer[FuturesPosition]
    conditional_orders: _containers.RepeatedCompositeFieldContainer[_exchange_pb2.OrderResponse]
    next_account: int
    index: int
    def __init__(self, positions: _Optional[_Iterable[_Union[FuturesPosition, _Mapping]]] = ..., conditional_orders: _Optional[_Iterable[_Union[_exchange_pb2.OrderResponse, _Mapping]]] = ..., next_account: _Optional[int] = ..., index: _Optional[int] = ...) -> None: ...
