from matchengine.v1 import machine_pb2 as _machine_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Side(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SIDE_UNSPECIFIED: _ClassVar[Side]
    SIDE_BUY: _ClassVar[Side]
    SIDE_SELL: _ClassVar[Side]

class OrdType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ORD_TYPE_UNSPECIFIED: _ClassVar[OrdType]
    ORD_TYPE_MARKET: _ClassVar[OrdType]
    ORD_TYPE_LIMIT: _ClassVar[OrdType]
    ORD_TYPE_STOP: _ClassVar[OrdType]
    ORD_TYPE_STOP_LIMIT: _ClassVar[OrdType]

class TimeInForce(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TIME_IN_FORCE_UNSPECIFIED: _ClassVar[TimeInForce]
    TIME_IN_FORCE_GTC: _ClassVar[TimeInForce]
    TIME_IN_FORCE_AT_THE_OPENING: _ClassVar[TimeInForce]
    TIME_IN_FORCE_IOC: _ClassVar[TimeInForce]
    TIME_IN_FORCE_FOK: _ClassVar[TimeInForce]
    TIME_IN_FORCE_GTD: _ClassVar[TimeInForce]
    TIME_IN_FORCE_AT_THE_CLOSE: _ClassVar[TimeInForce]
    TIME_IN_FORCE_DAY: _ClassVar[TimeInForce]

class Phase(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PHASE_CONTINUOUS: _ClassVar[Phase]
    PHASE_PRE_OPEN: _ClassVar[Phase]
    PHASE_OPENING_AUCTION: _ClassVar[Phase]
    PHASE_CLOSING_AUCTION: _ClassVar[Phase]
    PHASE_CLOSED: _ClassVar[Phase]
    PHASE_HALTED: _ClassVar[Phase]
    PHASE_VOLATILITY_AUCTION: _ClassVar[Phase]
    PHASE_DELISTED: _ClassVar[Phase]

class SelfTrade(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SELF_TRADE_ALLOWED: _ClassVar[SelfTrade]
    SELF_TRADE_CANCEL_NEWEST: _ClassVar[SelfTrade]
    SELF_TRADE_CANCEL_OLDEST: _ClassVar[SelfTrade]
    SELF_TRADE_CANCEL_BOTH: _ClassVar[SelfTrade]
    SELF_TRADE_DECREMENT: _ClassVar[SelfTrade]

class Peg(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PEG_NONE: _ClassVar[Peg]
    PEG_MIDPOINT: _ClassVar[Peg]
    PEG_MARKET: _ClassVar[Peg]
    PEG_PRIMARY: _ClassVar[Peg]

class RequiredStatus(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REQUIRED_STATUS_ANY: _ClassVar[RequiredStatus]
    REQUIRED_STATUS_NEW: _ClassVar[RequiredStatus]
    REQUIRED_STATUS_PARTIALLY_FILLED: _ClassVar[RequiredStatus]

class PositionSide(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    POSITION_SIDE_BOTH: _ClassVar[PositionSide]
    POSITION_SIDE_LONG: _ClassVar[PositionSide]
    POSITION_SIDE_SHORT: _ClassVar[PositionSide]

class OrderScope(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ORDER_SCOPE_ALL: _ClassVar[OrderScope]
    ORDER_SCOPE_BOOK: _ClassVar[OrderScope]
    ORDER_SCOPE_CONDITIONAL: _ClassVar[OrderScope]

class SessionAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SESSION_ACTION_UNSPECIFIED: _ClassVar[SessionAction]
    SESSION_ACTION_CLAIM: _ClassVar[SessionAction]
    SESSION_ACTION_STORE: _ClassVar[SessionAction]
    SESSION_ACTION_FORGET: _ClassVar[SessionAction]

class FuturesEvent(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FUTURES_EVENT_NONE: _ClassVar[FuturesEvent]
    FUTURES_EVENT_TRANSFER: _ClassVar[FuturesEvent]
    FUTURES_EVENT_FUNDING: _ClassVar[FuturesEvent]
    FUTURES_EVENT_FEE: _ClassVar[FuturesEvent]
    FUTURES_EVENT_INSURANCE_CLEAR: _ClassVar[FuturesEvent]
    FUTURES_EVENT_MARGIN_MOVED: _ClassVar[FuturesEvent]
    FUTURES_EVENT_MARGIN_CALL: _ClassVar[FuturesEvent]
    FUTURES_EVENT_LEVERAGE: _ClassVar[FuturesEvent]
    FUTURES_EVENT_MARGIN_TYPE: _ClassVar[FuturesEvent]
    FUTURES_EVENT_POSITION_MODE: _ClassVar[FuturesEvent]

class ChangeKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CHANGE_KIND_UNSPECIFIED: _ClassVar[ChangeKind]
    CHANGE_KIND_DEPOSIT: _ClassVar[ChangeKind]
    CHANGE_KIND_TRANSFER: _ClassVar[ChangeKind]
    CHANGE_KIND_WITHDRAWAL_RESERVED: _ClassVar[ChangeKind]
    CHANGE_KIND_WITHDRAWAL_POSTED: _ClassVar[ChangeKind]
    CHANGE_KIND_WITHDRAWAL_VOIDED: _ClassVar[ChangeKind]
    CHANGE_KIND_FEE: _ClassVar[ChangeKind]
    CHANGE_KIND_BUST: _ClassVar[ChangeKind]
    CHANGE_KIND_COVER: _ClassVar[ChangeKind]
    CHANGE_KIND_TRADE: _ClassVar[ChangeKind]
    CHANGE_KIND_FUTURES_TRANSFER: _ClassVar[ChangeKind]
    CHANGE_KIND_REDEMPTION: _ClassVar[ChangeKind]

class Liquidity(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LIQUIDITY_UNSPECIFIED: _ClassVar[Liquidity]
    LIQUIDITY_MAKER: _ClassVar[Liquidity]
    LIQUIDITY_TAKER: _ClassVar[Liquidity]
    LIQUIDITY_AUCTION: _ClassVar[Liquidity]

class UpdateAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    UPDATE_ACTION_UNSPECIFIED: _ClassVar[UpdateAction]
    UPDATE_ACTION_ADDED: _ClassVar[UpdateAction]
    UPDATE_ACTION_DELETED: _ClassVar[UpdateAction]
    UPDATE_ACTION_TRADED: _ClassVar[UpdateAction]
    UPDATE_ACTION_REDUCED: _ClassVar[UpdateAction]

class FeeMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FEE_MODE_QUOTE: _ClassVar[FeeMode]
    FEE_MODE_RECEIVED: _ClassVar[FeeMode]

class FundingKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FUNDING_KIND_UNSPECIFIED: _ClassVar[FundingKind]
    FUNDING_KIND_DEPOSIT: _ClassVar[FundingKind]
    FUNDING_KIND_TRANSFER: _ClassVar[FundingKind]
    FUNDING_KIND_WITHDRAW: _ClassVar[FundingKind]
    FUNDING_KIND_POST_WITHDRAWAL: _ClassVar[FundingKind]
    FUNDING_KIND_VOID_WITHDRAWAL: _ClassVar[FundingKind]
SIDE_UNSPECIFIED: Side
SIDE_BUY: Side
SIDE_SELL: Side
ORD_TYPE_UNSPECIFIED: OrdType
ORD_TYPE_MARKET: OrdType
ORD_TYPE_LIMIT: OrdType
ORD_TYPE_STOP: OrdType
ORD_TYPE_STOP_LIMIT: OrdType
TIME_IN_FORCE_UNSPECIFIED: TimeInForce
TIME_IN_FORCE_GTC: TimeInForce
TIME_IN_FORCE_AT_THE_OPENING: TimeInForce
TIME_IN_FORCE_IOC: TimeInForce
TIME_IN_FORCE_FOK: TimeInForce
TIME_IN_FORCE_GTD: TimeInForce
TIME_IN_FORCE_AT_THE_CLOSE: TimeInForce
TIME_IN_FORCE_DAY: TimeInForce
PHASE_CONTINUOUS: Phase
PHASE_PRE_OPEN: Phase
PHASE_OPENING_AUCTION: Phase
PHASE_CLOSING_AUCTION: Phase
PHASE_CLOSED: Phase
PHASE_HALTED: Phase
PHASE_VOLATILITY_AUCTION: Phase
PHASE_DELISTED: Phase
SELF_TRADE_ALLOWED: SelfTrade
SELF_TRADE_CANCEL_NEWEST: SelfTrade
SELF_TRADE_CANCEL_OLDEST: SelfTrade
SELF_TRADE_CANCEL_BOTH: SelfTrade
SELF_TRADE_DECREMENT: SelfTrade
PEG_NONE: Peg
PEG_MIDPOINT: Peg
PEG_MARKET: Peg
PEG_PRIMARY: Peg
REQUIRED_STATUS_ANY: RequiredStatus
REQUIRED_STATUS_NEW: RequiredStatus
REQUIRED_STATUS_PARTIALLY_FILLED: RequiredStatus
POSITION_SIDE_BOTH: PositionSide
POSITION_SIDE_LONG: PositionSide
POSITION_SIDE_SHORT: PositionSide
ORDER_SCOPE_ALL: OrderScope
ORDER_SCOPE_BOOK: OrderScope
ORDER_SCOPE_CONDITIONAL: OrderScope
SESSION_ACTION_UNSPECIFIED: SessionAction
SESSION_ACTION_CLAIM: SessionAction
SESSION_ACTION_STORE: SessionAction
SESSION_ACTION_FORGET: SessionAction
FUTURES_EVENT_NONE: FuturesEvent
FUTURES_EVENT_TRANSFER: FuturesEvent
FUTURES_EVENT_FUNDING: FuturesEvent
FUTURES_EVENT_FEE: FuturesEvent
FUTURES_EVENT_INSURANCE_CLEAR: FuturesEvent
FUTURES_EVENT_MARGIN_MOVED: FuturesEvent
FUTURES_EVENT_MARGIN_CALL: FuturesEvent
FUTURES_EVENT_LEVERAGE: FuturesEvent
FUTURES_EVENT_MARGIN_TYPE: FuturesEvent
FUTURES_EVENT_POSITION_MODE: FuturesEvent
CHANGE_KIND_UNSPECIFIED: ChangeKind
CHANGE_KIND_DEPOSIT: ChangeKind
CHANGE_KIND_TRANSFER: ChangeKind
CHANGE_KIND_WITHDRAWAL_RESERVED: ChangeKind
CHANGE_KIND_WITHDRAWAL_POSTED: ChangeKind
CHANGE_KIND_WITHDRAWAL_VOIDED: ChangeKind
CHANGE_KIND_FEE: ChangeKind
CHANGE_KIND_BUST: ChangeKind
CHANGE_KIND_COVER: ChangeKind
CHANGE_KIND_TRADE: ChangeKind
CHANGE_KIND_FUTURES_TRANSFER: ChangeKind
CHANGE_KIND_REDEMPTION: ChangeKind
LIQUIDITY_UNSPECIFIED: Liquidity
LIQUIDITY_MAKER: Liquidity
LIQUIDITY_TAKER: Liquidity
LIQUIDITY_AUCTION: Liquidity
UPDATE_ACTION_UNSPECIFIED: UpdateAction
UPDATE_ACTION_ADDED: UpdateAction
UPDATE_ACTION_DELETED: UpdateAction
UPDATE_ACTION_TRADED: UpdateAction
UPDATE_ACTION_REDUCED: UpdateAction
FEE_MODE_QUOTE: FeeMode
FEE_MODE_RECEIVED: FeeMode
FUNDING_KIND_UNSPECIFIED: FundingKind
FUNDING_KIND_DEPOSIT: FundingKind
FUNDING_KIND_TRANSFER: FundingKind
FUNDING_KIND_WITHDRAW: FundingKind
FUNDING_KIND_POST_WITHDRAWAL: FundingKind
FUNDING_KIND_VOID_WITHDRAWAL: FundingKind

class InstrumentRules(_message.Message):
    __slots__ = ("phase", "low_price", "high_price", "min_quantity", "max_quantity", "min_amount", "max_amount", "collar", "band", "static_band", "reference_price", "cancel_beyond_band", "auction_time", "positions", "maker_fee", "taker_fee", "maker_rebate", "pro_rata", "min_share", "top_order", "price_digits", "reprice_post_only", "refresh_seed", "price_steps", "anonymous", "continuous_at", "pre_open_at", "opening_auction_at", "closing_auction_at", "closed_at", "closes_at")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    LOW_PRICE_FIELD_NUMBER: _ClassVar[int]
    HIGH_PRICE_FIELD_NUMBER: _ClassVar[int]
    MIN_QUANTITY_FIELD_NUMBER: _ClassVar[int]
    MAX_QUANTITY_FIELD_NUMBER: _ClassVar[int]
    MIN_AMOUNT_FIELD_NUMBER: _ClassVar[int]
    MAX_AMOUNT_FIELD_NUMBER: _ClassVar[int]
    COLLAR_FIELD_NUMBER: _ClassVar[int]
    BAND_FIELD_NUMBER: _ClassVar[int]
    STATIC_BAND_FIELD_NUMBER: _ClassVar[int]
    REFERENCE_PRICE_FIELD_NUMBER: _ClassVar[int]
    CANCEL_BEYOND_BAND_FIELD_NUMBER: _ClassVar[int]
    AUCTION_TIME_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    MAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    TAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    MAKER_REBATE_FIELD_NUMBER: _ClassVar[int]
    PRO_RATA_FIELD_NUMBER: _ClassVar[int]
    MIN_SHARE_FIELD_NUMBER: _ClassVar[int]
    TOP_ORDER_FIELD_NUMBER: _ClassVar[int]
    PRICE_DIGITS_FIELD_NUMBER: _ClassVar[int]
    REPRICE_POST_ONLY_FIELD_NUMBER: _ClassVar[int]
    REFRESH_SEED_FIELD_NUMBER: _ClassVar[int]
    PRICE_STEPS_FIELD_NUMBER: _ClassVar[int]
    ANONYMOUS_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_AT_FIELD_NUMBER: _ClassVar[int]
    PRE_OPEN_AT_FIELD_NUMBER: _ClassVar[int]
    OPENING_AUCTION_AT_FIELD_NUMBER: _ClassVar[int]
    CLOSING_AUCTION_AT_FIELD_NUMBER: _ClassVar[int]
    CLOSED_AT_FIELD_NUMBER: _ClassVar[int]
    CLOSES_AT_FIELD_NUMBER: _ClassVar[int]
    phase: Phase
    low_price: str
    high_price: str
    min_quantity: str
    max_quantity: str
    min_amount: str
    max_amount: str
    collar: str
    band: str
    static_band: str
    reference_price: str
    cancel_beyond_band: bool
    auction_time: int
    positions: bool
    maker_fee: int
    taker_fee: int
    maker_rebate: int
    pro_rata: bool
    min_share: str
    top_order: bool
    price_digits: int
    reprice_post_only: bool
    refresh_seed: int
    price_steps: str
    anonymous: bool
    continuous_at: int
    pre_open_at: int
    opening_auction_at: int
    closing_auction_at: int
    closed_at: int
    closes_at: int
    def __init__(self, phase: _Optional[_Union[Phase, str]] = ..., low_price: _Optional[str] = ..., high_price: _Optional[str] = ..., min_quantity: _Optional[str] = ..., max_quantity: _Optional[str] = ..., min_amount: _Optional[str] = ..., max_amount: _Optional[str] = ..., collar: _Optional[str] = ..., band: _Optional[str] = ..., static_band: _Optional[str] = ..., reference_price: _Optional[str] = ..., cancel_beyond_band: _Optional[bool] = ..., auction_time: _Optional[int] = ..., positions: _Optional[bool] = ..., maker_fee: _Optional[int] = ..., taker_fee: _Optional[int] = ..., maker_rebate: _Optional[int] = ..., pro_rata: _Optional[bool] = ..., min_share: _Optional[str] = ..., top_order: _Optional[bool] = ..., price_digits: _Optional[int] = ..., reprice_post_only: _Optional[bool] = ..., refresh_seed: _Optional[int] = ..., price_steps: _Optional[str] = ..., anonymous: _Optional[bool] = ..., continuous_at: _Optional[int] = ..., pre_open_at: _Optional[int] = ..., opening_auction_at: _Optional[int] = ..., closing_auction_at: _Optional[int] = ..., closed_at: _Optional[int] = ..., closes_at: _Optional[int] = ...) -> None: ...

class NewOrder(_message.Message):
    __slots__ = ("cl_ord_id", "symbol", "side", "ord_type", "time_in_force", "price", "quantity", "stop_price", "display_quantity", "min_quantity", "expire_time", "post_only", "self_trade", "partner", "text_id", "trail", "peg", "peg_offset", "floating", "partner_text_id", "take_profit", "activation_price", "amount")
    CL_ORD_ID_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    SIDE_FIELD_NUMBER: _ClassVar[int]
    ORD_TYPE_FIELD_NUMBER: _ClassVar[int]
    TIME_IN_FORCE_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_FIELD_NUMBER: _ClassVar[int]
    STOP_PRICE_FIELD_NUMBER: _ClassVar[int]
    DISPLAY_QUANTITY_FIELD_NUMBER: _ClassVar[int]
    MIN_QUANTITY_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_TIME_FIELD_NUMBER: _ClassVar[int]
    POST_ONLY_FIELD_NUMBER: _ClassVar[int]
    SELF_TRADE_FIELD_NUMBER: _ClassVar[int]
    PARTNER_FIELD_NUMBER: _ClassVar[int]
    TEXT_ID_FIELD_NUMBER: _ClassVar[int]
    TRAIL_FIELD_NUMBER: _ClassVar[int]
    PEG_FIELD_NUMBER: _ClassVar[int]
    PEG_OFFSET_FIELD_NUMBER: _ClassVar[int]
    FLOATING_FIELD_NUMBER: _ClassVar[int]
    PARTNER_TEXT_ID_FIELD_NUMBER: _ClassVar[int]
    TAKE_PROFIT_FIELD_NUMBER: _ClassVar[int]
    ACTIVATION_PRICE_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    cl_ord_id: int
    symbol: str
    side: Side
    ord_type: OrdType
    time_in_force: TimeInForce
    price: str
    quantity: str
    stop_price: str
    display_quantity: str
    min_quantity: str
    expire_time: int
    post_only: bool
    self_trade: SelfTrade
    partner: int
    text_id: str
    trail: str
    peg: Peg
    peg_offset: str
    floating: bool
    partner_text_id: str
    take_profit: bool
    activation_price: str
    amount: str
    def __init__(self, cl_ord_id: _Optional[int] = ..., symbol: _Optional[str] = ..., side: _Optional[_Union[Side, str]] = ..., ord_type: _Optional[_Union[OrdType, str]] = ..., time_in_force: _Optional[_Union[TimeInForce, str]] = ..., price: _Optional[str] = ..., quantity: _Optional[str] = ..., stop_price: _Optional[str] = ..., display_quantity: _Optional[str] = ..., min_quantity: _Optional[str] = ..., expire_time: _Optional[int] = ..., post_only: _Optional[bool] = ..., self_trade: _Optional[_Union[SelfTrade, str]] = ..., partner: _Optional[int] = ..., text_id: _Optional[str] = ..., trail: _Optional[str] = ..., peg: _Optional[_Union[Peg, str]] = ..., peg_offset: _Optional[str] = ..., floating: _Optional[bool] = ..., partner_text_id: _Optional[str] = ..., take_profit: _Optional[bool] = ..., activation_price: _Optional[str] = ..., amount: _Optional[str] = ...) -> None: ...

class CancelOrder(_message.Message):
    __slots__ = ("orig_cl_ord_id", "orig_text_id")
    ORIG_CL_ORD_ID_FIELD_NUMBER: _ClassVar[int]
    ORIG_TEXT_ID_FIELD_NUMBER: _ClassVar[int]
    orig_cl_ord_id: int
    orig_text_id: str
    def __init__(self, orig_cl_ord_id: _Optional[int] = ..., orig_text_id: _Optional[str] = ...) -> None: ...

class CancelAll(_message.Message):
    __slots__ = ("symbol", "side", "after")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    SIDE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    side: Side
    after: int
    def __init__(self, symbol: _Optional[str] = ..., side: _Optional[_Union[Side, str]] = ..., after: _Optional[int] = ...) -> None: ...

class ReduceOrder(_message.Message):
    __slots__ = ("orig_cl_ord_id", "quantity", "orig_text_id")
    ORIG_CL_ORD_ID_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_FIELD_NUMBER: _ClassVar[int]
    ORIG_TEXT_ID_FIELD_NUMBER: _ClassVar[int]
    orig_cl_ord_id: int
    quantity: str
    orig_text_id: str
    def __init__(self, orig_cl_ord_id: _Optional[int] = ..., quantity: _Optional[str] = ..., orig_text_id: _Optional[str] = ...) -> None: ...

class ReplaceOrder(_message.Message):
    __slots__ = ("orig_cl_ord_id", "cl_ord_id", "price", "quantity", "quantity_is_leaves", "lose_place", "post_only", "self_trade", "orig_text_id", "text_id", "stop_price", "keep_post_only", "keep_self_trade", "set_choices")
    ORIG_CL_ORD_ID_FIELD_NUMBER: _ClassVar[int]
    CL_ORD_ID_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_IS_LEAVES_FIELD_NUMBER: _ClassVar[int]
    LOSE_PLACE_FIELD_NUMBER: _ClassVar[int]
    POST_ONLY_FIELD_NUMBER: _ClassVar[int]
    SELF_TRADE_FIELD_NUMBER: _ClassVar[int]
    ORIG_TEXT_ID_FIELD_NUMBER: _ClassVar[int]
    TEXT_ID_FIELD_NUMBER: _ClassVar[int]
    STOP_PRICE_FIELD_NUMBER: _ClassVar[int]
    KEEP_POST_ONLY_FIELD_NUMBER: _ClassVar[int]
    KEEP_SELF_TRADE_FIELD_NUMBER: _ClassVar[int]
    SET_CHOICES_FIELD_NUMBER: _ClassVar[int]
    orig_cl_ord_id: int
    cl_ord_id: int
    price: str
    quantity: str
    quantity_is_leaves: bool
    lose_place: bool
    post_only: bool
    self_trade: SelfTrade
    orig_text_id: str
    text_id: str
    stop_price: str
    keep_post_only: bool
    keep_self_trade: bool
    set_choices: bool
    def __init__(self, orig_cl_ord_id: _Optional[int] = ..., cl_ord_id: _Optional[int] = ..., price: _Optional[str] = ..., quantity: _Optional[str] = ..., quantity_is_leaves: _Optional[bool] = ..., lose_place: _Optional[bool] = ..., post_only: _Optional[bool] = ..., self_trade: _Optional[_Union[SelfTrade, str]] = ..., orig_text_id: _Optional[str] = ..., text_id: _Optional[str] = ..., stop_price: _Optional[str] = ..., keep_post_only: _Optional[bool] = ..., keep_self_trade: _Optional[bool] = ..., set_choices: _Optional[bool] = ...) -> None: ...

class Conditions(_message.Message):
    __slots__ = ("order_id", "required_status", "only_lower", "reject_if_reached", "other_leg_price", "linked", "cancel_first", "allow_cancel_failure", "cancel_if_too_fast", "max_orders", "max_stop_orders", "max_oco_pairs")
    ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_STATUS_FIELD_NUMBER: _ClassVar[int]
    ONLY_LOWER_FIELD_NUMBER: _ClassVar[int]
    REJECT_IF_REACHED_FIELD_NUMBER: _ClassVar[int]
    OTHER_LEG_PRICE_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIRST_FIELD_NUMBER: _ClassVar[int]
    ALLOW_CANCEL_FAILURE_FIELD_NUMBER: _ClassVar[int]
    CANCEL_IF_TOO_FAST_FIELD_NUMBER: _ClassVar[int]
    MAX_ORDERS_FIELD_NUMBER: _ClassVar[int]
    MAX_STOP_ORDERS_FIELD_NUMBER: _ClassVar[int]
    MAX_OCO_PAIRS_FIELD_NUMBER: _ClassVar[int]
    order_id: int
    required_status: RequiredStatus
    only_lower: bool
    reject_if_reached: bool
    other_leg_price: str
    linked: bool
    cancel_first: CancelOrder
    allow_cancel_failure: bool
    cancel_if_too_fast: bool
    max_orders: int
    max_stop_orders: int
    max_oco_pairs: int
    def __init__(self, order_id: _Optional[int] = ..., required_status: _Optional[_Union[RequiredStatus, str]] = ..., only_lower: _Optional[bool] = ..., reject_if_reached: _Optional[bool] = ..., other_leg_price: _Optional[str] = ..., linked: _Optional[bool] = ..., cancel_first: _Optional[_Union[CancelOrder, _Mapping]] = ..., allow_cancel_failure: _Optional[bool] = ..., cancel_if_too_fast: _Optional[bool] = ..., max_orders: _Optional[int] = ..., max_stop_orders: _Optional[int] = ..., max_oco_pairs: _Optional[int] = ...) -> None: ...

class FuturesTerms(_message.Message):
    __slots__ = ("position_side", "reduce_only", "close_position", "by_mark", "ends_with_position", "scope")
    POSITION_SIDE_FIELD_NUMBER: _ClassVar[int]
    REDUCE_ONLY_FIELD_NUMBER: _ClassVar[int]
    CLOSE_POSITION_FIELD_NUMBER: _ClassVar[int]
    BY_MARK_FIELD_NUMBER: _ClassVar[int]
    ENDS_WITH_POSITION_FIELD_NUMBER: _ClassVar[int]
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    position_side: PositionSide
    reduce_only: bool
    close_position: bool
    by_mark: bool
    ends_with_position: bool
    scope: OrderScope
    def __init__(self, position_side: _Optional[_Union[PositionSide, str]] = ..., reduce_only: _Optional[bool] = ..., close_position: _Optional[bool] = ..., by_mark: _Optional[bool] = ..., ends_with_position: _Optional[bool] = ..., scope: _Optional[_Union[OrderScope, str]] = ...) -> None: ...

class SetLeverage(_message.Message):
    __slots__ = ("leverage",)
    LEVERAGE_FIELD_NUMBER: _ClassVar[int]
    leverage: int
    def __init__(self, leverage: _Optional[int] = ...) -> None: ...

class SetMarginType(_message.Message):
    __slots__ = ("isolated",)
    ISOLATED_FIELD_NUMBER: _ClassVar[int]
    isolated: bool
    def __init__(self, isolated: _Optional[bool] = ...) -> None: ...

class SetPositionMode(_message.Message):
    __slots__ = ("hedge_mode",)
    HEDGE_MODE_FIELD_NUMBER: _ClassVar[int]
    hedge_mode: bool
    def __init__(self, hedge_mode: _Optional[bool] = ...) -> None: ...

class MoveMargin(_message.Message):
    __slots__ = ("position_side", "amount")
    POSITION_SIDE_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    position_side: PositionSide
    amount: str
    def __init__(self, position_side: _Optional[_Union[PositionSide, str]] = ..., amount: _Optional[str] = ...) -> None: ...

class FuturesTransfer(_message.Message):
    __slots__ = ("amount",)
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    amount: str
    def __init__(self, amount: _Optional[str] = ...) -> None: ...

class Command(_message.Message):
    __slots__ = ("account", "new_order", "cancel", "reduce", "replace", "cancel_all", "newer", "conditional", "limited", "set_leverage", "set_margin_type", "move_margin", "set_position_mode", "futures_transfer", "symbol", "conditions", "futures", "session", "session_commands", "trader")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    NEW_ORDER_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    REDUCE_FIELD_NUMBER: _ClassVar[int]
    REPLACE_FIELD_NUMBER: _ClassVar[int]
    CANCEL_ALL_FIELD_NUMBER: _ClassVar[int]
    NEWER_FIELD_NUMBER: _ClassVar[int]
    CONDITIONAL_FIELD_NUMBER: _ClassVar[int]
    LIMITED_FIELD_NUMBER: _ClassVar[int]
    SET_LEVERAGE_FIELD_NUMBER: _ClassVar[int]
    SET_MARGIN_TYPE_FIELD_NUMBER: _ClassVar[int]
    MOVE_MARGIN_FIELD_NUMBER: _ClassVar[int]
    SET_POSITION_MODE_FIELD_NUMBER: _ClassVar[int]
    FUTURES_TRANSFER_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    CONDITIONS_FIELD_NUMBER: _ClassVar[int]
    FUTURES_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    SESSION_COMMANDS_FIELD_NUMBER: _ClassVar[int]
    TRADER_FIELD_NUMBER: _ClassVar[int]
    account: int
    new_order: NewOrder
    cancel: CancelOrder
    reduce: ReduceOrder
    replace: ReplaceOrder
    cancel_all: CancelAll
    newer: Command
    conditional: Command
    limited: Command
    set_leverage: SetLeverage
    set_margin_type: SetMarginType
    move_margin: MoveMargin
    set_position_mode: SetPositionMode
    futures_transfer: FuturesTransfer
    symbol: str
    conditions: Conditions
    futures: FuturesTerms
    session: GatewaySession
    session_commands: int
    trader: str
    def __init__(self, account: _Optional[int] = ..., new_order: _Optional[_Union[NewOrder, _Mapping]] = ..., cancel: _Optional[_Union[CancelOrder, _Mapping]] = ..., reduce: _Optional[_Union[ReduceOrder, _Mapping]] = ..., replace: _Optional[_Union[ReplaceOrder, _Mapping]] = ..., cancel_all: _Optional[_Union[CancelAll, _Mapping]] = ..., newer: _Optional[_Union[Command, _Mapping]] = ..., conditional: _Optional[_Union[Command, _Mapping]] = ..., limited: _Optional[_Union[Command, _Mapping]] = ..., set_leverage: _Optional[_Union[SetLeverage, _Mapping]] = ..., set_margin_type: _Optional[_Union[SetMarginType, _Mapping]] = ..., move_margin: _Optional[_Union[MoveMargin, _Mapping]] = ..., set_position_mode: _Optional[_Union[SetPositionMode, _Mapping]] = ..., futures_transfer: _Optional[_Union[FuturesTransfer, _Mapping]] = ..., symbol: _Optional[str] = ..., conditions: _Optional[_Union[Conditions, _Mapping]] = ..., futures: _Optional[_Union[FuturesTerms, _Mapping]] = ..., session: _Optional[_Union[GatewaySession, _Mapping]] = ..., session_commands: _Optional[int] = ..., trader: _Optional[str] = ...) -> None: ...

class GatewaySession(_message.Message):
    __slots__ = ("name", "epoch", "next_in", "next_out", "answered", "reported", "began", "cluster")
    NAME_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    NEXT_IN_FIELD_NUMBER: _ClassVar[int]
    NEXT_OUT_FIELD_NUMBER: _ClassVar[int]
    ANSWERED_FIELD_NUMBER: _ClassVar[int]
    REPORTED_FIELD_NUMBER: _ClassVar[int]
    BEGAN_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    name: str
    epoch: int
    next_in: int
    next_out: int
    answered: int
    reported: int
    began: int
    cluster: int
    def __init__(self, name: _Optional[str] = ..., epoch: _Optional[int] = ..., next_in: _Optional[int] = ..., next_out: _Optional[int] = ..., answered: _Optional[int] = ..., reported: _Optional[int] = ..., began: _Optional[int] = ..., cluster: _Optional[int] = ...) -> None: ...

class GatewaySessionChange(_message.Message):
    __slots__ = ("action", "session")
    ACTION_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    action: SessionAction
    session: GatewaySession
    def __init__(self, action: _Optional[_Union[SessionAction, str]] = ..., session: _Optional[_Union[GatewaySession, _Mapping]] = ...) -> None: ...

class ChangeGatewaySessionsRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "changes")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    changes: _containers.RepeatedCompositeFieldContainer[GatewaySessionChange]
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., changes: _Optional[_Iterable[_Union[GatewaySessionChange, _Mapping]]] = ...) -> None: ...

class ChangeGatewaySessionsResponse(_message.Message):
    __slots__ = ("sequence", "status", "sessions")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    sessions: _containers.RepeatedCompositeFieldContainer[GatewaySession]
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., sessions: _Optional[_Iterable[_Union[GatewaySession, _Mapping]]] = ...) -> None: ...

class GatewaySessionsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GatewaySessionsResponse(_message.Message):
    __slots__ = ("sessions", "index")
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    sessions: _containers.RepeatedCompositeFieldContainer[GatewaySession]
    index: int
    def __init__(self, sessions: _Optional[_Iterable[_Union[GatewaySession, _Mapping]]] = ..., index: _Optional[int] = ...) -> None: ...

class SubmitRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "packed", "commands", "slices", "position", "brief", "takes_bundles", "bundle", "key", "listing", "full", "deadline", "sent_time", "requests", "call", "left_s")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    COMMANDS_FIELD_NUMBER: _ClassVar[int]
    SLICES_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    BRIEF_FIELD_NUMBER: _ClassVar[int]
    TAKES_BUNDLES_FIELD_NUMBER: _ClassVar[int]
    BUNDLE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    LISTING_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_FIELD_NUMBER: _ClassVar[int]
    SENT_TIME_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    LEFT_S_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    packed: bytes
    commands: _containers.RepeatedCompositeFieldContainer[Command]
    slices: bool
    position: int
    brief: bool
    takes_bundles: bool
    bundle: _containers.RepeatedScalarFieldContainer[bytes]
    key: IdempotencyKey
    listing: KnownListing
    full: bool
    deadline: int
    sent_time: int
    requests: RequestTable
    call: CarriedCall
    left_s: float
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., packed: _Optional[bytes] = ..., commands: _Optional[_Iterable[_Union[Command, _Mapping]]] = ..., slices: _Optional[bool] = ..., position: _Optional[int] = ..., brief: _Optional[bool] = ..., takes_bundles: _Optional[bool] = ..., bundle: _Optional[_Iterable[bytes]] = ..., key: _Optional[_Union[IdempotencyKey, _Mapping]] = ..., listing: _Optional[_Union[KnownListing, _Mapping]] = ..., full: _Optional[bool] = ..., deadline: _Optional[int] = ..., sent_time: _Optional[int] = ..., requests: _Optional[_Union[RequestTable, _Mapping]] = ..., call: _Optional[_Union[CarriedCall, _Mapping]] = ..., left_s: _Optional[float] = ...) -> None: ...

class CarriedCall(_message.Message):
    __slots__ = ("method", "request")
    METHOD_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    method: str
    request: bytes
    def __init__(self, method: _Optional[str] = ..., request: _Optional[bytes] = ...) -> None: ...

class CallResult(_message.Message):
    __slots__ = ("response", "code", "details", "was_executed")
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    WAS_EXECUTED_FIELD_NUMBER: _ClassVar[int]
    response: bytes
    code: int
    details: str
    was_executed: bool
    def __init__(self, response: _Optional[bytes] = ..., code: _Optional[int] = ..., details: _Optional[str] = ..., was_executed: _Optional[bool] = ...) -> None: ...

class RequestTable(_message.Message):
    __slots__ = ("sizes", "deadlines", "keys", "made_times", "owners")
    SIZES_FIELD_NUMBER: _ClassVar[int]
    DEADLINES_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    MADE_TIMES_FIELD_NUMBER: _ClassVar[int]
    OWNERS_FIELD_NUMBER: _ClassVar[int]
    sizes: _containers.RepeatedScalarFieldContainer[int]
    deadlines: _containers.RepeatedScalarFieldContainer[int]
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    made_times: _containers.RepeatedScalarFieldContainer[int]
    owners: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, sizes: _Optional[_Iterable[int]] = ..., deadlines: _Optional[_Iterable[int]] = ..., keys: _Optional[_Iterable[bytes]] = ..., made_times: _Optional[_Iterable[int]] = ..., owners: _Optional[_Iterable[int]] = ...) -> None: ...

class KnownListing(_message.Message):
    __slots__ = ("level", "instruments", "guarded_level", "accepts_gaps")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    INSTRUMENTS_FIELD_NUMBER: _ClassVar[int]
    GUARDED_LEVEL_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_GAPS_FIELD_NUMBER: _ClassVar[int]
    level: int
    instruments: int
    guarded_level: int
    accepts_gaps: bool
    def __init__(self, level: _Optional[int] = ..., instruments: _Optional[int] = ..., guarded_level: _Optional[int] = ..., accepts_gaps: _Optional[bool] = ...) -> None: ...

class Listing(_message.Message):
    __slots__ = ("level", "instruments")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    INSTRUMENTS_FIELD_NUMBER: _ClassVar[int]
    level: int
    instruments: _containers.RepeatedCompositeFieldContainer[Instrument]
    def __init__(self, level: _Optional[int] = ..., instruments: _Optional[_Iterable[_Union[Instrument, _Mapping]]] = ...) -> None: ...

class IdempotencyKey(_message.Message):
    __slots__ = ("name", "made_time")
    NAME_FIELD_NUMBER: _ClassVar[int]
    MADE_TIME_FIELD_NUMBER: _ClassVar[int]
    name: bytes
    made_time: int
    def __init__(self, name: _Optional[bytes] = ..., made_time: _Optional[int] = ...) -> None: ...

class SubmitResponse(_message.Message):
    __slots__ = ("sequence", "status", "index", "place", "packed", "reports", "exchange_time", "position", "more", "takes_bundles", "bundle", "listing", "outdated", "sent_time", "leader_time", "statuses", "full_reports", "finds_second_keys", "call", "above_share", "overloaded")
    class AboveShareEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: str
        def __init__(self, key: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PLACE_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    TAKES_BUNDLES_FIELD_NUMBER: _ClassVar[int]
    BUNDLE_FIELD_NUMBER: _ClassVar[int]
    LISTING_FIELD_NUMBER: _ClassVar[int]
    OUTDATED_FIELD_NUMBER: _ClassVar[int]
    SENT_TIME_FIELD_NUMBER: _ClassVar[int]
    LEADER_TIME_FIELD_NUMBER: _ClassVar[int]
    STATUSES_FIELD_NUMBER: _ClassVar[int]
    FULL_REPORTS_FIELD_NUMBER: _ClassVar[int]
    FINDS_SECOND_KEYS_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    ABOVE_SHARE_FIELD_NUMBER: _ClassVar[int]
    OVERLOADED_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    index: int
    place: int
    packed: bytes
    reports: _containers.RepeatedCompositeFieldContainer[Report]
    exchange_time: int
    position: int
    more: bool
    takes_bundles: bool
    bundle: _containers.RepeatedScalarFieldContainer[bytes]
    listing: Listing
    outdated: bool
    sent_time: int
    leader_time: int
    statuses: bytes
    full_reports: PackedReports
    finds_second_keys: bool
    call: CallResult
    above_share: _containers.ScalarMap[int, str]
    overloaded: bool
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., index: _Optional[int] = ..., place: _Optional[int] = ..., packed: _Optional[bytes] = ..., reports: _Optional[_Iterable[_Union[Report, _Mapping]]] = ..., exchange_time: _Optional[int] = ..., position: _Optional[int] = ..., more: _Optional[bool] = ..., takes_bundles: _Optional[bool] = ..., bundle: _Optional[_Iterable[bytes]] = ..., listing: _Optional[_Union[Listing, _Mapping]] = ..., outdated: _Optional[bool] = ..., sent_time: _Optional[int] = ..., leader_time: _Optional[int] = ..., statuses: _Optional[bytes] = ..., full_reports: _Optional[_Union[PackedReports, _Mapping]] = ..., finds_second_keys: _Optional[bool] = ..., call: _Optional[_Union[CallResult, _Mapping]] = ..., above_share: _Optional[_Mapping[int, str]] = ..., overloaded: _Optional[bool] = ...) -> None: ...

class Report(_message.Message):
    __slots__ = ("exec_type", "ord_status", "side", "reason", "command", "symbol", "account", "order_id", "cl_ord_id", "orig_cl_ord_id", "trade_id", "price", "last_px", "last_qty", "leaves_qty", "cum_qty", "index", "exchange_time", "canceled_orders", "text_id", "orig_text_id", "sequence", "position", "order_qty", "entry_time", "cum_notional", "avg_px", "fee", "liquidity", "ord_type", "time_in_force", "stop_price", "display_quantity", "min_quantity", "expire_time", "post_only", "self_trade", "trail", "peg", "peg_offset", "floating", "partner", "waiting", "take_profit", "activation_price", "fee_asset", "text", "balances", "change", "by_amount", "busted", "futures")
    EXEC_TYPE_FIELD_NUMBER: _ClassVar[int]
    ORD_STATUS_FIELD_NUMBER: _ClassVar[int]
    SIDE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    CL_ORD_ID_FIELD_NUMBER: _ClassVar[int]
    ORIG_CL_ORD_ID_FIELD_NUMBER: _ClassVar[int]
    TRADE_ID_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    LAST_PX_FIELD_NUMBER: _ClassVar[int]
    LAST_QTY_FIELD_NUMBER: _ClassVar[int]
    LEAVES_QTY_FIELD_NUMBER: _ClassVar[int]
    CUM_QTY_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    CANCELED_ORDERS_FIELD_NUMBER: _ClassVar[int]
    TEXT_ID_FIELD_NUMBER: _ClassVar[int]
    ORIG_TEXT_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    ORDER_QTY_FIELD_NUMBER: _ClassVar[int]
    ENTRY_TIME_FIELD_NUMBER: _ClassVar[int]
    CUM_NOTIONAL_FIELD_NUMBER: _ClassVar[int]
    AVG_PX_FIELD_NUMBER: _ClassVar[int]
    FEE_FIELD_NUMBER: _ClassVar[int]
    LIQUIDITY_FIELD_NUMBER: _ClassVar[int]
    ORD_TYPE_FIELD_NUMBER: _ClassVar[int]
    TIME_IN_FORCE_FIELD_NUMBER: _ClassVar[int]
    STOP_PRICE_FIELD_NUMBER: _ClassVar[int]
    DISPLAY_QUANTITY_FIELD_NUMBER: _ClassVar[int]
    MIN_QUANTITY_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_TIME_FIELD_NUMBER: _ClassVar[int]
    POST_ONLY_FIELD_NUMBER: _ClassVar[int]
    SELF_TRADE_FIELD_NUMBER: _ClassVar[int]
    TRAIL_FIELD_NUMBER: _ClassVar[int]
    PEG_FIELD_NUMBER: _ClassVar[int]
    PEG_OFFSET_FIELD_NUMBER: _ClassVar[int]
    FLOATING_FIELD_NUMBER: _ClassVar[int]
    PARTNER_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    TAKE_PROFIT_FIELD_NUMBER: _ClassVar[int]
    ACTIVATION_PRICE_FIELD_NUMBER: _ClassVar[int]
    FEE_ASSET_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    BALANCES_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    BY_AMOUNT_FIELD_NUMBER: _ClassVar[int]
    BUSTED_FIELD_NUMBER: _ClassVar[int]
    FUTURES_FIELD_NUMBER: _ClassVar[int]
    exec_type: str
    ord_status: str
    side: Side
    reason: str
    command: int
    symbol: str
    account: int
    order_id: int
    cl_ord_id: int
    orig_cl_ord_id: int
    trade_id: int
    price: str
    last_px: str
    last_qty: str
    leaves_qty: str
    cum_qty: str
    index: int
    exchange_time: int
    canceled_orders: int
    text_id: str
    orig_text_id: str
    sequence: int
    position: str
    order_qty: str
    entry_time: int
    cum_notional: str
    avg_px: str
    fee: str
    liquidity: Liquidity
    ord_type: OrdType
    time_in_force: TimeInForce
    stop_price: str
    display_quantity: str
    min_quantity: str
    expire_time: int
    post_only: bool
    self_trade: SelfTrade
    trail: str
    peg: Peg
    peg_offset: str
    floating: bool
    partner: int
    waiting: bool
    take_profit: bool
    activation_price: str
    fee_asset: str
    text: str
    balances: _containers.RepeatedCompositeFieldContainer[Balance]
    change: BalanceChange
    by_amount: bool
    busted: bool
    futures: FuturesReport
    def __init__(self, exec_type: _Optional[str] = ..., ord_status: _Optional[str] = ..., side: _Optional[_Union[Side, str]] = ..., reason: _Optional[str] = ..., command: _Optional[int] = ..., symbol: _Optional[str] = ..., account: _Optional[int] = ..., order_id: _Optional[int] = ..., cl_ord_id: _Optional[int] = ..., orig_cl_ord_id: _Optional[int] = ..., trade_id: _Optional[int] = ..., price: _Optional[str] = ..., last_px: _Optional[str] = ..., last_qty: _Optional[str] = ..., leaves_qty: _Optional[str] = ..., cum_qty: _Optional[str] = ..., index: _Optional[int] = ..., exchange_time: _Optional[int] = ..., canceled_orders: _Optional[int] = ..., text_id: _Optional[str] = ..., orig_text_id: _Optional[str] = ..., sequence: _Optional[int] = ..., position: _Optional[str] = ..., order_qty: _Optional[str] = ..., entry_time: _Optional[int] = ..., cum_notional: _Optional[str] = ..., avg_px: _Optional[str] = ..., fee: _Optional[str] = ..., liquidity: _Optional[_Union[Liquidity, str]] = ..., ord_type: _Optional[_Union[OrdType, str]] = ..., time_in_force: _Optional[_Union[TimeInForce, str]] = ..., stop_price: _Optional[str] = ..., display_quantity: _Optional[str] = ..., min_quantity: _Optional[str] = ..., expire_time: _Optional[int] = ..., post_only: _Optional[bool] = ..., self_trade: _Optional[_Union[SelfTrade, str]] = ..., trail: _Optional[str] = ..., peg: _Optional[_Union[Peg, str]] = ..., peg_offset: _Optional[str] = ..., floating: _Optional[bool] = ..., partner: _Optional[int] = ..., waiting: _Optional[bool] = ..., take_profit: _Optional[bool] = ..., activation_price: _Optional[str] = ..., fee_asset: _Optional[str] = ..., text: _Optional[str] = ..., balances: _Optional[_Iterable[_Union[Balance, _Mapping]]] = ..., change: _Optional[_Union[BalanceChange, _Mapping]] = ..., by_amount: _Optional[bool] = ..., busted: _Optional[bool] = ..., futures: _Optional[_Union[FuturesReport, _Mapping]] = ...) -> None: ...

class FuturesReport(_message.Message):
    __slots__ = ("event", "asset", "amount", "wallet", "cross_wallet", "hedge_mode", "leverage", "isolated", "mark_price", "position_side", "position", "entry_price", "break_even_price", "unrealized_profit", "realized_profit", "isolated_wallet", "reduce_only", "close_position", "by_mark", "ends_with_position", "conditional", "liquidation", "linked_order_id")
    EVENT_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    WALLET_FIELD_NUMBER: _ClassVar[int]
    CROSS_WALLET_FIELD_NUMBER: _ClassVar[int]
    HEDGE_MODE_FIELD_NUMBER: _ClassVar[int]
    LEVERAGE_FIELD_NUMBER: _ClassVar[int]
    ISOLATED_FIELD_NUMBER: _ClassVar[int]
    MARK_PRICE_FIELD_NUMBER: _ClassVar[int]
    POSITION_SIDE_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    ENTRY_PRICE_FIELD_NUMBER: _ClassVar[int]
    BREAK_EVEN_PRICE_FIELD_NUMBER: _ClassVar[int]
    UNREALIZED_PROFIT_FIELD_NUMBER: _ClassVar[int]
    REALIZED_PROFIT_FIELD_NUMBER: _ClassVar[int]
    ISOLATED_WALLET_FIELD_NUMBER: _ClassVar[int]
    REDUCE_ONLY_FIELD_NUMBER: _ClassVar[int]
    CLOSE_POSITION_FIELD_NUMBER: _ClassVar[int]
    BY_MARK_FIELD_NUMBER: _ClassVar[int]
    ENDS_WITH_POSITION_FIELD_NUMBER: _ClassVar[int]
    CONDITIONAL_FIELD_NUMBER: _ClassVar[int]
    LIQUIDATION_FIELD_NUMBER: _ClassVar[int]
    LINKED_ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    event: FuturesEvent
    asset: str
    amount: str
    wallet: str
    cross_wallet: str
    hedge_mode: bool
    leverage: int
    isolated: bool
    mark_price: str
    position_side: PositionSide
    position: str
    entry_price: str
    break_even_price: str
    unrealized_profit: str
    realized_profit: str
    isolated_wallet: str
    reduce_only: bool
    close_position: bool
    by_mark: bool
    ends_with_position: bool
    conditional: bool
    liquidation: bool
    linked_order_id: int
    def __init__(self, event: _Optional[_Union[FuturesEvent, str]] = ..., asset: _Optional[str] = ..., amount: _Optional[str] = ..., wallet: _Optional[str] = ..., cross_wallet: _Optional[str] = ..., hedge_mode: _Optional[bool] = ..., leverage: _Optional[int] = ..., isolated: _Optional[bool] = ..., mark_price: _Optional[str] = ..., position_side: _Optional[_Union[PositionSide, str]] = ..., position: _Optional[str] = ..., entry_price: _Optional[str] = ..., break_even_price: _Optional[str] = ..., unrealized_profit: _Optional[str] = ..., realized_profit: _Optional[str] = ..., isolated_wallet: _Optional[str] = ..., reduce_only: _Optional[bool] = ..., close_position: _Optional[bool] = ..., by_mark: _Optional[bool] = ..., ends_with_position: _Optional[bool] = ..., conditional: _Optional[bool] = ..., liquidation: _Optional[bool] = ..., linked_order_id: _Optional[int] = ...) -> None: ...

class BalanceChange(_message.Message):
    __slots__ = ("kind", "amount", "other_account", "source", "number")
    KIND_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    OTHER_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    kind: ChangeKind
    amount: str
    other_account: int
    source: str
    number: int
    def __init__(self, kind: _Optional[_Union[ChangeKind, str]] = ..., amount: _Optional[str] = ..., other_account: _Optional[int] = ..., source: _Optional[str] = ..., number: _Optional[int] = ...) -> None: ...

class AddInstrumentRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "symbol", "tick_size", "lot_size")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    TICK_SIZE_FIELD_NUMBER: _ClassVar[int]
    LOT_SIZE_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    symbol: str
    tick_size: str
    lot_size: str
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., symbol: _Optional[str] = ..., tick_size: _Optional[str] = ..., lot_size: _Optional[str] = ...) -> None: ...

class AddInstrumentResponse(_message.Message):
    __slots__ = ("sequence", "status", "instrument", "reason", "text", "repeated")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    INSTRUMENT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    REPEATED_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    instrument: int
    reason: str
    text: str
    repeated: bool
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., instrument: _Optional[int] = ..., reason: _Optional[str] = ..., text: _Optional[str] = ..., repeated: _Optional[bool] = ...) -> None: ...

class AddSpotInstrumentRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "symbol", "tick_size", "lot_size", "assets", "relist", "rules")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    TICK_SIZE_FIELD_NUMBER: _ClassVar[int]
    LOT_SIZE_FIELD_NUMBER: _ClassVar[int]
    ASSETS_FIELD_NUMBER: _ClassVar[int]
    RELIST_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    symbol: str
    tick_size: str
    lot_size: str
    assets: InstrumentAssets
    relist: bool
    rules: InstrumentRules
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., symbol: _Optional[str] = ..., tick_size: _Optional[str] = ..., lot_size: _Optional[str] = ..., assets: _Optional[_Union[InstrumentAssets, _Mapping]] = ..., relist: _Optional[bool] = ..., rules: _Optional[_Union[InstrumentRules, _Mapping]] = ...) -> None: ...

class DelistInstrumentRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "symbol")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    symbol: str
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., symbol: _Optional[str] = ...) -> None: ...

class SetRulesRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "symbol", "rules", "cancel_orders")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    CANCEL_ORDERS_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    symbol: str
    rules: InstrumentRules
    cancel_orders: bool
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., symbol: _Optional[str] = ..., rules: _Optional[_Union[InstrumentRules, _Mapping]] = ..., cancel_orders: _Optional[bool] = ...) -> None: ...

class SetRulesResponse(_message.Message):
    __slots__ = ("sequence", "status", "reason")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    reason: str
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., reason: _Optional[str] = ...) -> None: ...

class AccountLimits(_message.Message):
    __slots__ = ("blocked", "group", "max_orders", "max_rate", "max_order_quantity", "max_order_amount", "max_position")
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MAX_ORDERS_FIELD_NUMBER: _ClassVar[int]
    MAX_RATE_FIELD_NUMBER: _ClassVar[int]
    MAX_ORDER_QUANTITY_FIELD_NUMBER: _ClassVar[int]
    MAX_ORDER_AMOUNT_FIELD_NUMBER: _ClassVar[int]
    MAX_POSITION_FIELD_NUMBER: _ClassVar[int]
    blocked: bool
    group: int
    max_orders: int
    max_rate: int
    max_order_quantity: str
    max_order_amount: str
    max_position: str
    def __init__(self, blocked: _Optional[bool] = ..., group: _Optional[int] = ..., max_orders: _Optional[int] = ..., max_rate: _Optional[int] = ..., max_order_quantity: _Optional[str] = ..., max_order_amount: _Optional[str] = ..., max_position: _Optional[str] = ...) -> None: ...

class SetLimitsRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "account", "limits", "symbol")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    account: int
    limits: AccountLimits
    symbol: str
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., account: _Optional[int] = ..., limits: _Optional[_Union[AccountLimits, _Mapping]] = ..., symbol: _Optional[str] = ...) -> None: ...

class SetLimitsResponse(_message.Message):
    __slots__ = ("sequence", "status", "reason")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    reason: str
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., reason: _Optional[str] = ...) -> None: ...

class LimitsChange(_message.Message):
    __slots__ = ("account", "limits", "symbol")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    account: int
    limits: AccountLimits
    symbol: str
    def __init__(self, account: _Optional[int] = ..., limits: _Optional[_Union[AccountLimits, _Mapping]] = ..., symbol: _Optional[str] = ...) -> None: ...

class SetManyLimitsRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "changes")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    changes: _containers.RepeatedCompositeFieldContainer[LimitsChange]
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., changes: _Optional[_Iterable[_Union[LimitsChange, _Mapping]]] = ...) -> None: ...

class SetManyLimitsResponse(_message.Message):
    __slots__ = ("sequence", "status", "reasons")
    class ReasonsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: str
        def __init__(self, key: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REASONS_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    reasons: _containers.ScalarMap[int, str]
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., reasons: _Optional[_Mapping[int, str]] = ...) -> None: ...

class SetFeesRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "account", "symbol", "maker_fee", "taker_fee", "clear_maker_fee", "clear_taker_fee")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    MAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    TAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    CLEAR_MAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    CLEAR_TAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    account: int
    symbol: str
    maker_fee: int
    taker_fee: int
    clear_maker_fee: bool
    clear_taker_fee: bool
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., account: _Optional[int] = ..., symbol: _Optional[str] = ..., maker_fee: _Optional[int] = ..., taker_fee: _Optional[int] = ..., clear_maker_fee: _Optional[bool] = ..., clear_taker_fee: _Optional[bool] = ...) -> None: ...

class SetFeesResponse(_message.Message):
    __slots__ = ("sequence", "status", "reason")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    reason: str
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., reason: _Optional[str] = ...) -> None: ...

class AccountFees(_message.Message):
    __slots__ = ("symbol", "maker_fee", "taker_fee", "own_maker_fee", "own_taker_fee")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    MAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    TAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    OWN_MAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    OWN_TAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    maker_fee: int
    taker_fee: int
    own_maker_fee: int
    own_taker_fee: int
    def __init__(self, symbol: _Optional[str] = ..., maker_fee: _Optional[int] = ..., taker_fee: _Optional[int] = ..., own_maker_fee: _Optional[int] = ..., own_taker_fee: _Optional[int] = ...) -> None: ...

class AccountRange(_message.Message):
    __slots__ = ("first", "last")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    first: int
    last: int
    def __init__(self, first: _Optional[int] = ..., last: _Optional[int] = ...) -> None: ...

class SetGrantsRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "trader", "accounts", "revoke")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    TRADER_FIELD_NUMBER: _ClassVar[int]
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    REVOKE_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    trader: str
    accounts: _containers.RepeatedCompositeFieldContainer[AccountRange]
    revoke: bool
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., trader: _Optional[str] = ..., accounts: _Optional[_Iterable[_Union[AccountRange, _Mapping]]] = ..., revoke: _Optional[bool] = ...) -> None: ...

class SetGrantsResponse(_message.Message):
    __slots__ = ("sequence", "status", "reason")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    reason: str
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., reason: _Optional[str] = ...) -> None: ...

class GrantsRequest(_message.Message):
    __slots__ = ("trader",)
    TRADER_FIELD_NUMBER: _ClassVar[int]
    trader: str
    def __init__(self, trader: _Optional[str] = ...) -> None: ...

class TraderGrants(_message.Message):
    __slots__ = ("trader", "accounts")
    TRADER_FIELD_NUMBER: _ClassVar[int]
    ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    trader: str
    accounts: _containers.RepeatedCompositeFieldContainer[AccountRange]
    def __init__(self, trader: _Optional[str] = ..., accounts: _Optional[_Iterable[_Union[AccountRange, _Mapping]]] = ...) -> None: ...

class GrantsResponse(_message.Message):
    __slots__ = ("traders", "index")
    TRADERS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    traders: _containers.RepeatedCompositeFieldContainer[TraderGrants]
    index: int
    def __init__(self, traders: _Optional[_Iterable[_Union[TraderGrants, _Mapping]]] = ..., index: _Optional[int] = ...) -> None: ...

class AccountRequest(_message.Message):
    __slots__ = ("account", "trader", "with_overview", "omit_assets", "omit_settled", "symbol", "omit_positions")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    TRADER_FIELD_NUMBER: _ClassVar[int]
    WITH_OVERVIEW_FIELD_NUMBER: _ClassVar[int]
    OMIT_ASSETS_FIELD_NUMBER: _ClassVar[int]
    OMIT_SETTLED_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    OMIT_POSITIONS_FIELD_NUMBER: _ClassVar[int]
    account: int
    trader: str
    with_overview: bool
    omit_assets: bool
    omit_settled: bool
    symbol: str
    omit_positions: bool
    def __init__(self, account: _Optional[int] = ..., trader: _Optional[str] = ..., with_overview: _Optional[bool] = ..., omit_assets: _Optional[bool] = ..., omit_settled: _Optional[bool] = ..., symbol: _Optional[str] = ..., omit_positions: _Optional[bool] = ...) -> None: ...

class Position(_message.Message):
    __slots__ = ("symbol", "quantity", "bought", "bought_amount", "sold", "sold_amount", "fees", "limits", "delisted", "cash", "bought_avg_px", "sold_avg_px", "instrument", "base_fees")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_FIELD_NUMBER: _ClassVar[int]
    BOUGHT_FIELD_NUMBER: _ClassVar[int]
    BOUGHT_AMOUNT_FIELD_NUMBER: _ClassVar[int]
    SOLD_FIELD_NUMBER: _ClassVar[int]
    SOLD_AMOUNT_FIELD_NUMBER: _ClassVar[int]
    FEES_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    DELISTED_FIELD_NUMBER: _ClassVar[int]
    CASH_FIELD_NUMBER: _ClassVar[int]
    BOUGHT_AVG_PX_FIELD_NUMBER: _ClassVar[int]
    SOLD_AVG_PX_FIELD_NUMBER: _ClassVar[int]
    INSTRUMENT_FIELD_NUMBER: _ClassVar[int]
    BASE_FEES_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    quantity: str
    bought: str
    bought_amount: str
    sold: str
    sold_amount: str
    fees: str
    limits: AccountLimits
    delisted: bool
    cash: str
    bought_avg_px: str
    sold_avg_px: str
    instrument: int
    base_fees: str
    def __init__(self, symbol: _Optional[str] = ..., quantity: _Optional[str] = ..., bought: _Optional[str] = ..., bought_amount: _Optional[str] = ..., sold: _Optional[str] = ..., sold_amount: _Optional[str] = ..., fees: _Optional[str] = ..., limits: _Optional[_Union[AccountLimits, _Mapping]] = ..., delisted: _Optional[bool] = ..., cash: _Optional[str] = ..., bought_avg_px: _Optional[str] = ..., sold_avg_px: _Optional[str] = ..., instrument: _Optional[int] = ..., base_fees: _Optional[str] = ...) -> None: ...

class AccountResponse(_message.Message):
    __slots__ = ("limits", "positions", "index", "frozen", "overview", "fees", "redeemed_profits")
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    FROZEN_FIELD_NUMBER: _ClassVar[int]
    OVERVIEW_FIELD_NUMBER: _ClassVar[int]
    FEES_FIELD_NUMBER: _ClassVar[int]
    REDEEMED_PROFITS_FIELD_NUMBER: _ClassVar[int]
    limits: AccountLimits
    positions: _containers.RepeatedCompositeFieldContainer[Position]
    index: int
    frozen: bool
    overview: AccountOverview
    fees: _containers.RepeatedCompositeFieldContainer[AccountFees]
    redeemed_profits: _containers.RepeatedCompositeFieldContainer[RedeemedProfit]
    def __init__(self, limits: _Optional[_Union[AccountLimits, _Mapping]] = ..., positions: _Optional[_Iterable[_Union[Position, _Mapping]]] = ..., index: _Optional[int] = ..., frozen: _Optional[bool] = ..., overview: _Optional[_Union[AccountOverview, _Mapping]] = ..., fees: _Optional[_Iterable[_Union[AccountFees, _Mapping]]] = ..., redeemed_profits: _Optional[_Iterable[_Union[RedeemedProfit, _Mapping]]] = ...) -> None: ...

class RedeemedProfit(_message.Message):
    __slots__ = ("quote", "cash", "currency", "worth")
    QUOTE_FIELD_NUMBER: _ClassVar[int]
    CASH_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    WORTH_FIELD_NUMBER: _ClassVar[int]
    quote: str
    cash: str
    currency: str
    worth: str
    def __init__(self, quote: _Optional[str] = ..., cash: _Optional[str] = ..., currency: _Optional[str] = ..., worth: _Optional[str] = ...) -> None: ...

class AccountOverview(_message.Message):
    __slots__ = ("balances", "assets", "instruments", "max_maker_fee", "max_taker_fee", "last_report_time")
    BALANCES_FIELD_NUMBER: _ClassVar[int]
    ASSETS_FIELD_NUMBER: _ClassVar[int]
    INSTRUMENTS_FIELD_NUMBER: _ClassVar[int]
    MAX_MAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    MAX_TAKER_FEE_FIELD_NUMBER: _ClassVar[int]
    LAST_REPORT_TIME_FIELD_NUMBER: _ClassVar[int]
    balances: _containers.RepeatedCompositeFieldContainer[Balance]
    assets: _containers.RepeatedCompositeFieldContainer[Asset]
    instruments: _containers.RepeatedCompositeFieldContainer[Instrument]
    max_maker_fee: int
    max_taker_fee: int
    last_report_time: int
    def __init__(self, balances: _Optional[_Iterable[_Union[Balance, _Mapping]]] = ..., assets: _Optional[_Iterable[_Union[Asset, _Mapping]]] = ..., instruments: _Optional[_Iterable[_Union[Instrument, _Mapping]]] = ..., max_maker_fee: _Optional[int] = ..., max_taker_fee: _Optional[int] = ..., last_report_time: _Optional[int] = ...) -> None: ...

class InstrumentStatusRequest(_message.Message):
    __slots__ = ("symbol", "after", "with_median")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    WITH_MEDIAN_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    after: int
    with_median: bool
    def __init__(self, symbol: _Optional[str] = ..., after: _Optional[int] = ..., with_median: _Optional[bool] = ...) -> None: ...

class PhaseChange(_message.Message):
    __slots__ = ("phase", "index", "exchange_time")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    phase: Phase
    index: int
    exchange_time: int
    def __init__(self, phase: _Optional[_Union[Phase, str]] = ..., index: _Optional[int] = ..., exchange_time: _Optional[int] = ...) -> None: ...

class InstrumentStatusResponse(_message.Message):
    __slots__ = ("rules", "phase_ends", "last_price", "auction_price", "auction_quantity", "surplus", "surplus_side", "index", "exchange_time", "open", "high", "low", "volume", "instrument", "phase_changes", "sequence", "gap", "median_price")
    RULES_FIELD_NUMBER: _ClassVar[int]
    PHASE_ENDS_FIELD_NUMBER: _ClassVar[int]
    LAST_PRICE_FIELD_NUMBER: _ClassVar[int]
    AUCTION_PRICE_FIELD_NUMBER: _ClassVar[int]
    AUCTION_QUANTITY_FIELD_NUMBER: _ClassVar[int]
    SURPLUS_FIELD_NUMBER: _ClassVar[int]
    SURPLUS_SIDE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    OPEN_FIELD_NUMBER: _ClassVar[int]
    HIGH_FIELD_NUMBER: _ClassVar[int]
    LOW_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    INSTRUMENT_FIELD_NUMBER: _ClassVar[int]
    PHASE_CHANGES_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    GAP_FIELD_NUMBER: _ClassVar[int]
    MEDIAN_PRICE_FIELD_NUMBER: _ClassVar[int]
    rules: InstrumentRules
    phase_ends: int
    last_price: str
    auction_price: str
    auction_quantity: str
    surplus: str
    surplus_side: Side
    index: int
    exchange_time: int
    open: str
    high: str
    low: str
    volume: str
    instrument: Instrument
    phase_changes: _containers.RepeatedCompositeFieldContainer[PhaseChange]
    sequence: int
    gap: bool
    median_price: str
    def __init__(self, rules: _Optional[_Union[InstrumentRules, _Mapping]] = ..., phase_ends: _Optional[int] = ..., last_price: _Optional[str] = ..., auction_price: _Optional[str] = ..., auction_quantity: _Optional[str] = ..., surplus: _Optional[str] = ..., surplus_side: _Optional[_Union[Side, str]] = ..., index: _Optional[int] = ..., exchange_time: _Optional[int] = ..., open: _Optional[str] = ..., high: _Optional[str] = ..., low: _Optional[str] = ..., volume: _Optional[str] = ..., instrument: _Optional[_Union[Instrument, _Mapping]] = ..., phase_changes: _Optional[_Iterable[_Union[PhaseChange, _Mapping]]] = ..., sequence: _Optional[int] = ..., gap: _Optional[bool] = ..., median_price: _Optional[str] = ...) -> None: ...

class Instrument(_message.Message):
    __slots__ = ("instrument", "symbol", "tick_size", "lot_size", "delisted", "assets", "contract_asset", "final_price", "final_median_price")
    INSTRUMENT_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    TICK_SIZE_FIELD_NUMBER: _ClassVar[int]
    LOT_SIZE_FIELD_NUMBER: _ClassVar[int]
    DELISTED_FIELD_NUMBER: _ClassVar[int]
    ASSETS_FIELD_NUMBER: _ClassVar[int]
    CONTRACT_ASSET_FIELD_NUMBER: _ClassVar[int]
    FINAL_PRICE_FIELD_NUMBER: _ClassVar[int]
    FINAL_MEDIAN_PRICE_FIELD_NUMBER: _ClassVar[int]
    instrument: int
    symbol: str
    tick_size: str
    lot_size: str
    delisted: bool
    assets: InstrumentAssets
    contract_asset: str
    final_price: str
    final_median_price: str
    def __init__(self, instrument: _Optional[int] = ..., symbol: _Optional[str] = ..., tick_size: _Optional[str] = ..., lot_size: _Optional[str] = ..., delisted: _Optional[bool] = ..., assets: _Optional[_Union[InstrumentAssets, _Mapping]] = ..., contract_asset: _Optional[str] = ..., final_price: _Optional[str] = ..., final_median_price: _Optional[str] = ...) -> None: ...

class TotalsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TotalsResponse(_message.Message):
    __slots__ = ("orders", "trades", "rejects", "index", "lifetime_limits")
    class RejectsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    ORDERS_FIELD_NUMBER: _ClassVar[int]
    TRADES_FIELD_NUMBER: _ClassVar[int]
    REJECTS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_LIMITS_FIELD_NUMBER: _ClassVar[int]
    orders: int
    trades: int
    rejects: _containers.ScalarMap[str, int]
    index: int
    lifetime_limits: _containers.RepeatedCompositeFieldContainer[LifetimeLimit]
    def __init__(self, orders: _Optional[int] = ..., trades: _Optional[int] = ..., rejects: _Optional[_Mapping[str, int]] = ..., index: _Optional[int] = ..., lifetime_limits: _Optional[_Iterable[_Union[LifetimeLimit, _Mapping]]] = ...) -> None: ...

class LifetimeLimit(_message.Message):
    __slots__ = ("resource", "used", "limit")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    USED_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    resource: str
    used: int
    limit: int
    def __init__(self, resource: _Optional[str] = ..., used: _Optional[int] = ..., limit: _Optional[int] = ...) -> None: ...

class InstrumentsRequest(_message.Message):
    __slots__ = ("with_sequences", "listed_only", "symbol", "index_only", "with_redeemed", "after_instrument", "markets")
    WITH_SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    LISTED_ONLY_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    INDEX_ONLY_FIELD_NUMBER: _ClassVar[int]
    WITH_REDEEMED_FIELD_NUMBER: _ClassVar[int]
    AFTER_INSTRUMENT_FIELD_NUMBER: _ClassVar[int]
    MARKETS_FIELD_NUMBER: _ClassVar[int]
    with_sequences: bool
    listed_only: bool
    symbol: str
    index_only: bool
    with_redeemed: bool
    after_instrument: int
    markets: MarketQuery
    def __init__(self, with_sequences: _Optional[bool] = ..., listed_only: _Optional[bool] = ..., symbol: _Optional[str] = ..., index_only: _Optional[bool] = ..., with_redeemed: _Optional[bool] = ..., after_instrument: _Optional[int] = ..., markets: _Optional[_Union[MarketQuery, _Mapping]] = ...) -> None: ...

class MarketQuery(_message.Message):
    __slots__ = ("known_listing", "symbols", "with_statuses", "with_books", "with_contracts", "window_start", "with_medians")
    KNOWN_LISTING_FIELD_NUMBER: _ClassVar[int]
    SYMBOLS_FIELD_NUMBER: _ClassVar[int]
    WITH_STATUSES_FIELD_NUMBER: _ClassVar[int]
    WITH_BOOKS_FIELD_NUMBER: _ClassVar[int]
    WITH_CONTRACTS_FIELD_NUMBER: _ClassVar[int]
    WINDOW_START_FIELD_NUMBER: _ClassVar[int]
    WITH_MEDIANS_FIELD_NUMBER: _ClassVar[int]
    known_listing: bytes
    symbols: _containers.RepeatedScalarFieldContainer[str]
    with_statuses: bool
    with_books: bool
    with_contracts: bool
    window_start: int
    with_medians: bool
    def __init__(self, known_listing: _Optional[bytes] = ..., symbols: _Optional[_Iterable[str]] = ..., with_statuses: _Optional[bool] = ..., with_books: _Optional[bool] = ..., with_contracts: _Optional[bool] = ..., window_start: _Optional[int] = ..., with_medians: _Optional[bool] = ...) -> None: ...

class MarketRows(_message.Message):
    __slots__ = ("listing", "statuses", "books", "contracts", "windows", "sequences")
    LISTING_FIELD_NUMBER: _ClassVar[int]
    STATUSES_FIELD_NUMBER: _ClassVar[int]
    BOOKS_FIELD_NUMBER: _ClassVar[int]
    CONTRACTS_FIELD_NUMBER: _ClassVar[int]
    WINDOWS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    listing: bytes
    statuses: _containers.RepeatedScalarFieldContainer[bytes]
    books: _containers.RepeatedScalarFieldContainer[bytes]
    contracts: _containers.RepeatedScalarFieldContainer[bytes]
    windows: _containers.RepeatedScalarFieldContainer[bytes]
    sequences: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, listing: _Optional[bytes] = ..., statuses: _Optional[_Iterable[bytes]] = ..., books: _Optional[_Iterable[bytes]] = ..., contracts: _Optional[_Iterable[bytes]] = ..., windows: _Optional[_Iterable[bytes]] = ..., sequences: _Optional[_Iterable[int]] = ...) -> None: ...

class InstrumentsResponse(_message.Message):
    __slots__ = ("instruments", "index", "sequences", "markets")
    INSTRUMENTS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    MARKETS_FIELD_NUMBER: _ClassVar[int]
    instruments: _containers.RepeatedCompositeFieldContainer[Instrument]
    index: int
    sequences: _containers.RepeatedScalarFieldContainer[int]
    markets: MarketRows
    def __init__(self, instruments: _Optional[_Iterable[_Union[Instrument, _Mapping]]] = ..., index: _Optional[int] = ..., sequences: _Optional[_Iterable[int]] = ..., markets: _Optional[_Union[MarketRows, _Mapping]] = ...) -> None: ...

class DepthRequest(_message.Message):
    __slots__ = ("symbol", "levels")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    LEVELS_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    levels: int
    def __init__(self, symbol: _Optional[str] = ..., levels: _Optional[int] = ...) -> None: ...

class Level(_message.Message):
    __slots__ = ("price", "quantity", "orders", "price_ticks", "quantity_lots")
    PRICE_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_FIELD_NUMBER: _ClassVar[int]
    ORDERS_FIELD_NUMBER: _ClassVar[int]
    PRICE_TICKS_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_LOTS_FIELD_NUMBER: _ClassVar[int]
    price: str
    quantity: str
    orders: int
    price_ticks: int
    quantity_lots: int
    def __init__(self, price: _Optional[str] = ..., quantity: _Optional[str] = ..., orders: _Optional[int] = ..., price_ticks: _Optional[int] = ..., quantity_lots: _Optional[int] = ...) -> None: ...

class DepthResponse(_message.Message):
    __slots__ = ("bids", "asks", "index", "exchange_time", "sequence", "last_price")
    BIDS_FIELD_NUMBER: _ClassVar[int]
    ASKS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    LAST_PRICE_FIELD_NUMBER: _ClassVar[int]
    bids: _containers.RepeatedCompositeFieldContainer[Level]
    asks: _containers.RepeatedCompositeFieldContainer[Level]
    index: int
    exchange_time: int
    sequence: int
    last_price: str
    def __init__(self, bids: _Optional[_Iterable[_Union[Level, _Mapping]]] = ..., asks: _Optional[_Iterable[_Union[Level, _Mapping]]] = ..., index: _Optional[int] = ..., exchange_time: _Optional[int] = ..., sequence: _Optional[int] = ..., last_price: _Optional[str] = ...) -> None: ...

class OrderRequest(_message.Message):
    __slots__ = ("order_id", "account", "cl_ord_id", "text_id", "trader", "symbol")
    ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    CL_ORD_ID_FIELD_NUMBER: _ClassVar[int]
    TEXT_ID_FIELD_NUMBER: _ClassVar[int]
    TRADER_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    order_id: int
    account: int
    cl_ord_id: int
    text_id: str
    trader: str
    symbol: str
    def __init__(self, order_id: _Optional[int] = ..., account: _Optional[int] = ..., cl_ord_id: _Optional[int] = ..., text_id: _Optional[str] = ..., trader: _Optional[str] = ..., symbol: _Optional[str] = ...) -> None: ...

class OrderResponse(_message.Message):
    __slots__ = ("found", "order_id", "account", "cl_ord_id", "symbol", "side", "price", "leaves_qty", "cum_qty", "index", "stop_price", "ord_status", "reason", "known_since", "text_id", "peg", "peg_offset", "time_in_force", "expire_time", "display_quantity", "trail", "self_trade", "partner_order_id", "last_report", "take_profit", "activation_price", "filtered")
    FOUND_FIELD_NUMBER: _ClassVar[int]
    ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    CL_ORD_ID_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    SIDE_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    LEAVES_QTY_FIELD_NUMBER: _ClassVar[int]
    CUM_QTY_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    STOP_PRICE_FIELD_NUMBER: _ClassVar[int]
    ORD_STATUS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    KNOWN_SINCE_FIELD_NUMBER: _ClassVar[int]
    TEXT_ID_FIELD_NUMBER: _ClassVar[int]
    PEG_FIELD_NUMBER: _ClassVar[int]
    PEG_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TIME_IN_FORCE_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_TIME_FIELD_NUMBER: _ClassVar[int]
    DISPLAY_QUANTITY_FIELD_NUMBER: _ClassVar[int]
    TRAIL_FIELD_NUMBER: _ClassVar[int]
    SELF_TRADE_FIELD_NUMBER: _ClassVar[int]
    PARTNER_ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    LAST_REPORT_FIELD_NUMBER: _ClassVar[int]
    TAKE_PROFIT_FIELD_NUMBER: _ClassVar[int]
    ACTIVATION_PRICE_FIELD_NUMBER: _ClassVar[int]
    FILTERED_FIELD_NUMBER: _ClassVar[int]
    found: bool
    order_id: int
    account: int
    cl_ord_id: int
    symbol: str
    side: Side
    price: str
    leaves_qty: str
    cum_qty: str
    index: int
    stop_price: str
    ord_status: str
    reason: str
    known_since: int
    text_id: str
    peg: Peg
    peg_offset: str
    time_in_force: TimeInForce
    expire_time: int
    display_quantity: str
    trail: str
    self_trade: SelfTrade
    partner_order_id: int
    last_report: Report
    take_profit: bool
    activation_price: str
    filtered: bool
    def __init__(self, found: _Optional[bool] = ..., order_id: _Optional[int] = ..., account: _Optional[int] = ..., cl_ord_id: _Optional[int] = ..., symbol: _Optional[str] = ..., side: _Optional[_Union[Side, str]] = ..., price: _Optional[str] = ..., leaves_qty: _Optional[str] = ..., cum_qty: _Optional[str] = ..., index: _Optional[int] = ..., stop_price: _Optional[str] = ..., ord_status: _Optional[str] = ..., reason: _Optional[str] = ..., known_since: _Optional[int] = ..., text_id: _Optional[str] = ..., peg: _Optional[_Union[Peg, str]] = ..., peg_offset: _Optional[str] = ..., time_in_force: _Optional[_Union[TimeInForce, str]] = ..., expire_time: _Optional[int] = ..., display_quantity: _Optional[str] = ..., trail: _Optional[str] = ..., self_trade: _Optional[_Union[SelfTrade, str]] = ..., partner_order_id: _Optional[int] = ..., last_report: _Optional[_Union[Report, _Mapping]] = ..., take_profit: _Optional[bool] = ..., activation_price: _Optional[str] = ..., filtered: _Optional[bool] = ...) -> None: ...

class OpenOrdersRequest(_message.Message):
    __slots__ = ("account", "after_order_id", "trader", "packed", "symbol")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    AFTER_ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    TRADER_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    account: int
    after_order_id: int
    trader: str
    packed: bool
    symbol: str
    def __init__(self, account: _Optional[int] = ..., after_order_id: _Optional[int] = ..., trader: _Optional[str] = ..., packed: _Optional[bool] = ..., symbol: _Optional[str] = ...) -> None: ...

class OpenOrdersResponse(_message.Message):
    __slots__ = ("orders", "more", "sequence", "index", "packed")
    ORDERS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    orders: _containers.RepeatedCompositeFieldContainer[OrderResponse]
    more: bool
    sequence: int
    index: int
    packed: PackedReports
    def __init__(self, orders: _Optional[_Iterable[_Union[OrderResponse, _Mapping]]] = ..., more: _Optional[bool] = ..., sequence: _Optional[int] = ..., index: _Optional[int] = ..., packed: _Optional[_Union[PackedReports, _Mapping]] = ...) -> None: ...

class QuoteRequest(_message.Message):
    __slots__ = ("symbol", "side", "quantity")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    SIDE_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    side: Side
    quantity: str
    def __init__(self, symbol: _Optional[str] = ..., side: _Optional[_Union[Side, str]] = ..., quantity: _Optional[str] = ...) -> None: ...

class QuoteResponse(_message.Message):
    __slots__ = ("amount", "filled_quantity", "sufficient", "index")
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    FILLED_QUANTITY_FIELD_NUMBER: _ClassVar[int]
    SUFFICIENT_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    amount: str
    filled_quantity: str
    sufficient: bool
    index: int
    def __init__(self, amount: _Optional[str] = ..., filled_quantity: _Optional[str] = ..., sufficient: _Optional[bool] = ..., index: _Optional[int] = ...) -> None: ...

class BookRequest(_message.Message):
    __slots__ = ("symbol", "after")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    after: int
    def __init__(self, symbol: _Optional[str] = ..., after: _Optional[int] = ...) -> None: ...

class BookResponse(_message.Message):
    __slots__ = ("previous", "sequence", "whole", "more", "bids", "asks", "checksum", "exchange_time", "index", "last_price")
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    WHOLE_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    BIDS_FIELD_NUMBER: _ClassVar[int]
    ASKS_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_PRICE_FIELD_NUMBER: _ClassVar[int]
    previous: int
    sequence: int
    whole: bool
    more: bool
    bids: _containers.RepeatedCompositeFieldContainer[Level]
    asks: _containers.RepeatedCompositeFieldContainer[Level]
    checksum: int
    exchange_time: int
    index: int
    last_price: str
    def __init__(self, previous: _Optional[int] = ..., sequence: _Optional[int] = ..., whole: _Optional[bool] = ..., more: _Optional[bool] = ..., bids: _Optional[_Iterable[_Union[Level, _Mapping]]] = ..., asks: _Optional[_Iterable[_Union[Level, _Mapping]]] = ..., checksum: _Optional[int] = ..., exchange_time: _Optional[int] = ..., index: _Optional[int] = ..., last_price: _Optional[str] = ...) -> None: ...

class BookByOrderRequest(_message.Message):
    __slots__ = ("symbol", "after", "every_change")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    EVERY_CHANGE_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    after: int
    every_change: bool
    def __init__(self, symbol: _Optional[str] = ..., after: _Optional[int] = ..., every_change: _Optional[bool] = ...) -> None: ...

class BookOrder(_message.Message):
    __slots__ = ("order_id", "price", "quantity", "price_ticks", "quantity_lots")
    ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_FIELD_NUMBER: _ClassVar[int]
    PRICE_TICKS_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_LOTS_FIELD_NUMBER: _ClassVar[int]
    order_id: int
    price: str
    quantity: str
    price_ticks: int
    quantity_lots: int
    def __init__(self, order_id: _Optional[int] = ..., price: _Optional[str] = ..., quantity: _Optional[str] = ..., price_ticks: _Optional[int] = ..., quantity_lots: _Optional[int] = ...) -> None: ...

class BookUpdate(_message.Message):
    __slots__ = ("action", "side", "order_id", "price", "quantity", "price_ticks", "quantity_lots", "trade_id")
    ACTION_FIELD_NUMBER: _ClassVar[int]
    SIDE_FIELD_NUMBER: _ClassVar[int]
    ORDER_ID_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_FIELD_NUMBER: _ClassVar[int]
    PRICE_TICKS_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_LOTS_FIELD_NUMBER: _ClassVar[int]
    TRADE_ID_FIELD_NUMBER: _ClassVar[int]
    action: UpdateAction
    side: Side
    order_id: int
    price: str
    quantity: str
    price_ticks: int
    quantity_lots: int
    trade_id: int
    def __init__(self, action: _Optional[_Union[UpdateAction, str]] = ..., side: _Optional[_Union[Side, str]] = ..., order_id: _Optional[int] = ..., price: _Optional[str] = ..., quantity: _Optional[str] = ..., price_ticks: _Optional[int] = ..., quantity_lots: _Optional[int] = ..., trade_id: _Optional[int] = ...) -> None: ...

class BookByOrderResponse(_message.Message):
    __slots__ = ("previous", "sequence", "whole", "more", "bids", "asks", "updates", "checksum", "exchange_time")
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    WHOLE_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    BIDS_FIELD_NUMBER: _ClassVar[int]
    ASKS_FIELD_NUMBER: _ClassVar[int]
    UPDATES_FIELD_NUMBER: _ClassVar[int]
    CHECKSUM_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    previous: int
    sequence: int
    whole: bool
    more: bool
    bids: _containers.RepeatedCompositeFieldContainer[BookOrder]
    asks: _containers.RepeatedCompositeFieldContainer[BookOrder]
    updates: _containers.RepeatedCompositeFieldContainer[BookUpdate]
    checksum: int
    exchange_time: int
    def __init__(self, previous: _Optional[int] = ..., sequence: _Optional[int] = ..., whole: _Optional[bool] = ..., more: _Optional[bool] = ..., bids: _Optional[_Iterable[_Union[BookOrder, _Mapping]]] = ..., asks: _Optional[_Iterable[_Union[BookOrder, _Mapping]]] = ..., updates: _Optional[_Iterable[_Union[BookUpdate, _Mapping]]] = ..., checksum: _Optional[int] = ..., exchange_time: _Optional[int] = ...) -> None: ...

class TradesRequest(_message.Message):
    __slots__ = ("symbol", "after", "packed")
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    symbol: str
    after: int
    packed: bool
    def __init__(self, symbol: _Optional[str] = ..., after: _Optional[int] = ..., packed: _Optional[bool] = ...) -> None: ...

class Trade(_message.Message):
    __slots__ = ("trade_id", "price", "quantity", "taker_side", "index", "exchange_time", "busted")
    TRADE_ID_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    QUANTITY_FIELD_NUMBER: _ClassVar[int]
    TAKER_SIDE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
    BUSTED_FIELD_NUMBER: _ClassVar[int]
    trade_id: int
    price: str
    quantity: str
    taker_side: Side
    index: int
    exchange_time: int
    busted: bool
    def __init__(self, trade_id: _Optional[int] = ..., price: _Optional[str] = ..., quantity: _Optional[str] = ..., taker_side: _Optional[_Union[Side, str]] = ..., index: _Optional[int] = ..., exchange_time: _Optional[int] = ..., busted: _Optional[bool] = ...) -> None: ...

class TradesResponse(_message.Message):
    __slots__ = ("sequence", "gap", "more", "trades", "packed", "instrument", "complete_since")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    GAP_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    TRADES_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    INSTRUMENT_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    gap: bool
    more: bool
    trades: _containers.RepeatedCompositeFieldContainer[Trade]
    packed: bytes
    instrument: Instrument
    complete_since: int
    def __init__(self, sequence: _Optional[int] = ..., gap: _Optional[bool] = ..., more: _Optional[bool] = ..., trades: _Optional[_Iterable[_Union[Trade, _Mapping]]] = ..., packed: _Optional[bytes] = ..., instrument: _Optional[_Union[Instrument, _Mapping]] = ..., complete_since: _Optional[int] = ...) -> None: ...

class ReportsRequest(_message.Message):
    __slots__ = ("account", "after", "packed", "trader", "full")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    TRADER_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    account: int
    after: int
    packed: bool
    trader: str
    full: bool
    def __init__(self, account: _Optional[int] = ..., after: _Optional[int] = ..., packed: _Optional[bool] = ..., trader: _Optional[str] = ..., full: _Optional[bool] = ...) -> None: ...

class PackedReports(_message.Message):
    __slots__ = ("parts", "instruments", "texts", "positions", "full", "assets")
    class Part(_message.Message):
        __slots__ = ("index", "exchange_time", "records")
        INDEX_FIELD_NUMBER: _ClassVar[int]
        EXCHANGE_TIME_FIELD_NUMBER: _ClassVar[int]
        RECORDS_FIELD_NUMBER: _ClassVar[int]
        index: int
        exchange_time: int
        records: bytes
        def __init__(self, index: _Optional[int] = ..., exchange_time: _Optional[int] = ..., records: _Optional[bytes] = ...) -> None: ...
    class TextsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: str
        def __init__(self, key: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...
    class PositionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: str
        def __init__(self, key: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...
    PARTS_FIELD_NUMBER: _ClassVar[int]
    INSTRUMENTS_FIELD_NUMBER: _ClassVar[int]
    TEXTS_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    ASSETS_FIELD_NUMBER: _ClassVar[int]
    parts: _containers.RepeatedCompositeFieldContainer[PackedReports.Part]
    instruments: _containers.RepeatedCompositeFieldContainer[Instrument]
    texts: _containers.ScalarMap[int, str]
    positions: _containers.ScalarMap[int, str]
    full: bytes
    assets: _containers.RepeatedCompositeFieldContainer[Asset]
    def __init__(self, parts: _Optional[_Iterable[_Union[PackedReports.Part, _Mapping]]] = ..., instruments: _Optional[_Iterable[_Union[Instrument, _Mapping]]] = ..., texts: _Optional[_Mapping[int, str]] = ..., positions: _Optional[_Mapping[int, str]] = ..., full: _Optional[bytes] = ..., assets: _Optional[_Iterable[_Union[Asset, _Mapping]]] = ...) -> None: ...

class ReportsResponse(_message.Message):
    __slots__ = ("sequence", "gap", "reports", "positions", "packed", "complete_since")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    GAP_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    gap: bool
    reports: _containers.RepeatedCompositeFieldContainer[Report]
    positions: _containers.RepeatedCompositeFieldContainer[Position]
    packed: PackedReports
    complete_since: int
    def __init__(self, sequence: _Optional[int] = ..., gap: _Optional[bool] = ..., reports: _Optional[_Iterable[_Union[Report, _Mapping]]] = ..., positions: _Optional[_Iterable[_Union[Position, _Mapping]]] = ..., packed: _Optional[_Union[PackedReports, _Mapping]] = ..., complete_since: _Optional[int] = ...) -> None: ...

class ManyReportsRequest(_message.Message):
    __slots__ = ("number", "begin", "in_run", "refuse_alone")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    BEGIN_FIELD_NUMBER: _ClassVar[int]
    IN_RUN_FIELD_NUMBER: _ClassVar[int]
    REFUSE_ALONE_FIELD_NUMBER: _ClassVar[int]
    number: int
    begin: ReportsRequest
    in_run: bool
    refuse_alone: bool
    def __init__(self, number: _Optional[int] = ..., begin: _Optional[_Union[ReportsRequest, _Mapping]] = ..., in_run: _Optional[bool] = ..., refuse_alone: _Optional[bool] = ...) -> None: ...

class ManyReportsResponse(_message.Message):
    __slots__ = ("parts", "run", "numbers", "counts")
    class Part(_message.Message):
        __slots__ = ("number", "response", "refusal")
        NUMBER_FIELD_NUMBER: _ClassVar[int]
        RESPONSE_FIELD_NUMBER: _ClassVar[int]
        REFUSAL_FIELD_NUMBER: _ClassVar[int]
        number: int
        response: ReportsResponse
        refusal: str
        def __init__(self, number: _Optional[int] = ..., response: _Optional[_Union[ReportsResponse, _Mapping]] = ..., refusal: _Optional[str] = ...) -> None: ...
    PARTS_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    NUMBERS_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    parts: _containers.RepeatedCompositeFieldContainer[ManyReportsResponse.Part]
    run: PackedReports
    numbers: _containers.RepeatedScalarFieldContainer[int]
    counts: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, parts: _Optional[_Iterable[_Union[ManyReportsResponse.Part, _Mapping]]] = ..., run: _Optional[_Union[PackedReports, _Mapping]] = ..., numbers: _Optional[_Iterable[int]] = ..., counts: _Optional[_Iterable[int]] = ...) -> None: ...

class ExecutionsRequest(_message.Message):
    __slots__ = ("account", "first", "limit", "all", "trader", "packed")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELD_NUMBER: _ClassVar[int]
    TRADER_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    account: int
    first: int
    limit: int
    all: bool
    trader: str
    packed: bool
    def __init__(self, account: _Optional[int] = ..., first: _Optional[int] = ..., limit: _Optional[int] = ..., all: _Optional[bool] = ..., trader: _Optional[str] = ..., packed: _Optional[bool] = ...) -> None: ...

class PackedExecutions(_message.Message):
    __slots__ = ("reports", "busted_trade_ids")
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    BUSTED_TRADE_IDS_FIELD_NUMBER: _ClassVar[int]
    reports: PackedReports
    busted_trade_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, reports: _Optional[_Union[PackedReports, _Mapping]] = ..., busted_trade_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class ExecutionsResponse(_message.Message):
    __slots__ = ("reports", "next", "more", "known_from", "index", "complete_since", "packed")
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FROM_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    PACKED_FIELD_NUMBER: _ClassVar[int]
    reports: _containers.RepeatedCompositeFieldContainer[Report]
    next: int
    more: bool
    known_from: int
    index: int
    complete_since: int
    packed: PackedExecutions
    def __init__(self, reports: _Optional[_Iterable[_Union[Report, _Mapping]]] = ..., next: _Optional[int] = ..., more: _Optional[bool] = ..., known_from: _Optional[int] = ..., index: _Optional[int] = ..., complete_since: _Optional[int] = ..., packed: _Optional[_Union[PackedExecutions, _Mapping]] = ...) -> None: ...

class PartiesRequest(_message.Message):
    __slots__ = ("trade_id",)
    TRADE_ID_FIELD_NUMBER: _ClassVar[int]
    trade_id: int
    def __init__(self, trade_id: _Optional[int] = ...) -> None: ...

class PartiesResponse(_message.Message):
    __slots__ = ("reports", "index", "complete_since")
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    reports: _containers.RepeatedCompositeFieldContainer[Report]
    index: int
    complete_since: int
    def __init__(self, reports: _Optional[_Iterable[_Union[Report, _Mapping]]] = ..., index: _Optional[int] = ..., complete_since: _Optional[int] = ...) -> None: ...

class Asset(_message.Message):
    __slots__ = ("asset", "symbol", "decimals")
    ASSET_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    DECIMALS_FIELD_NUMBER: _ClassVar[int]
    asset: int
    symbol: str
    decimals: int
    def __init__(self, asset: _Optional[int] = ..., symbol: _Optional[str] = ..., decimals: _Optional[int] = ...) -> None: ...

class InstrumentAssets(_message.Message):
    __slots__ = ("base", "quote", "fee_mode", "max_fee", "fee_account", "base_decimals", "quote_decimals")
    BASE_FIELD_NUMBER: _ClassVar[int]
    QUOTE_FIELD_NUMBER: _ClassVar[int]
    FEE_MODE_FIELD_NUMBER: _ClassVar[int]
    MAX_FEE_FIELD_NUMBER: _ClassVar[int]
    FEE_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    BASE_DECIMALS_FIELD_NUMBER: _ClassVar[int]
    QUOTE_DECIMALS_FIELD_NUMBER: _ClassVar[int]
    base: str
    quote: str
    fee_mode: FeeMode
    max_fee: int
    fee_account: int
    base_decimals: int
    quote_decimals: int
    def __init__(self, base: _Optional[str] = ..., quote: _Optional[str] = ..., fee_mode: _Optional[_Union[FeeMode, str]] = ..., max_fee: _Optional[int] = ..., fee_account: _Optional[int] = ..., base_decimals: _Optional[int] = ..., quote_decimals: _Optional[int] = ...) -> None: ...

class AddAssetRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "symbol", "decimals")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    DECIMALS_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    symbol: str
    decimals: int
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., symbol: _Optional[str] = ..., decimals: _Optional[int] = ...) -> None: ...

class SetAssetsRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "symbol", "assets")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    SYMBOL_FIELD_NUMBER: _ClassVar[int]
    ASSETS_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    symbol: str
    assets: InstrumentAssets
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., symbol: _Optional[str] = ..., assets: _Optional[_Union[InstrumentAssets, _Mapping]] = ...) -> None: ...

class AssetsChangeResponse(_message.Message):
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

class Funding(_message.Message):
    __slots__ = ("kind", "source", "number", "account", "asset", "amount", "to_account", "invalid")
    KIND_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    TO_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    INVALID_FIELD_NUMBER: _ClassVar[int]
    kind: FundingKind
    source: str
    number: int
    account: int
    asset: str
    amount: str
    to_account: int
    invalid: str
    def __init__(self, kind: _Optional[_Union[FundingKind, str]] = ..., source: _Optional[str] = ..., number: _Optional[int] = ..., account: _Optional[int] = ..., asset: _Optional[str] = ..., amount: _Optional[str] = ..., to_account: _Optional[int] = ..., invalid: _Optional[str] = ...) -> None: ...

class FundRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "fundings")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    FUNDINGS_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    fundings: _containers.RepeatedCompositeFieldContainer[Funding]
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., fundings: _Optional[_Iterable[_Union[Funding, _Mapping]]] = ...) -> None: ...

class FundingOutcome(_message.Message):
    __slots__ = ("source", "number", "reason", "text", "repeated")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    REPEATED_FIELD_NUMBER: _ClassVar[int]
    source: str
    number: int
    reason: str
    text: str
    repeated: bool
    def __init__(self, source: _Optional[str] = ..., number: _Optional[int] = ..., reason: _Optional[str] = ..., text: _Optional[str] = ..., repeated: _Optional[bool] = ...) -> None: ...

class FundWithOptionsRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "fundings", "all_or_nothing", "request_id")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    FUNDINGS_FIELD_NUMBER: _ClassVar[int]
    ALL_OR_NOTHING_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    fundings: _containers.RepeatedCompositeFieldContainer[Funding]
    all_or_nothing: bool
    request_id: str
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., fundings: _Optional[_Iterable[_Union[Funding, _Mapping]]] = ..., all_or_nothing: _Optional[bool] = ..., request_id: _Optional[str] = ...) -> None: ...

class FundResponse(_message.Message):
    __slots__ = ("sequence", "status", "outcomes", "request_id_reused")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_REUSED_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    outcomes: _containers.RepeatedCompositeFieldContainer[FundingOutcome]
    request_id_reused: bool
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., outcomes: _Optional[_Iterable[_Union[FundingOutcome, _Mapping]]] = ..., request_id_reused: _Optional[bool] = ...) -> None: ...

class BustRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "trade_id", "covering_account")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    TRADE_ID_FIELD_NUMBER: _ClassVar[int]
    COVERING_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    trade_id: int
    covering_account: int
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., trade_id: _Optional[int] = ..., covering_account: _Optional[int] = ...) -> None: ...

class BustResponse(_message.Message):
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

class SetFrozenRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "account", "frozen")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    FROZEN_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    account: int
    frozen: bool
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., account: _Optional[int] = ..., frozen: _Optional[bool] = ...) -> None: ...

class RedeemRequest(_message.Message):
    __slots__ = ("session_id", "sequence", "acknowledged", "asset", "price", "currency", "payer")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    PAYER_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    sequence: int
    acknowledged: int
    asset: str
    price: str
    currency: str
    payer: int
    def __init__(self, session_id: _Optional[int] = ..., sequence: _Optional[int] = ..., acknowledged: _Optional[int] = ..., asset: _Optional[str] = ..., price: _Optional[str] = ..., currency: _Optional[str] = ..., payer: _Optional[int] = ...) -> None: ...

class RedeemResponse(_message.Message):
    __slots__ = ("sequence", "status", "reason", "text", "redemption")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    REDEMPTION_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    status: _machine_pb2.SessionStatus
    reason: str
    text: str
    redemption: RedemptionStatus
    def __init__(self, sequence: _Optional[int] = ..., status: _Optional[_Union[_machine_pb2.SessionStatus, str]] = ..., reason: _Optional[str] = ..., text: _Optional[str] = ..., redemption: _Optional[_Union[RedemptionStatus, _Mapping]] = ...) -> None: ...

class RedemptionRequest(_message.Message):
    __slots__ = ("asset",)
    ASSET_FIELD_NUMBER: _ClassVar[int]
    asset: str
    def __init__(self, asset: _Optional[str] = ...) -> None: ...

class RedemptionStatus(_message.Message):
    __slots__ = ("asset", "price", "currency", "payer", "units", "units_left", "holders", "paid", "finished", "repeated")
    ASSET_FIELD_NUMBER: _ClassVar[int]
    PRICE_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    PAYER_FIELD_NUMBER: _ClassVar[int]
    UNITS_FIELD_NUMBER: _ClassVar[int]
    UNITS_LEFT_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    PAID_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    REPEATED_FIELD_NUMBER: _ClassVar[int]
    asset: str
    price: str
    currency: str
    payer: int
    units: str
    units_left: str
    holders: int
    paid: str
    finished: bool
    repeated: bool
    def __init__(self, asset: _Optional[str] = ..., price: _Optional[str] = ..., currency: _Optional[str] = ..., payer: _Optional[int] = ..., units: _Optional[str] = ..., units_left: _Optional[str] = ..., holders: _Optional[int] = ..., paid: _Optional[str] = ..., finished: _Optional[bool] = ..., repeated: _Optional[bool] = ...) -> None: ...

class AssetsRequest(_message.Message):
    __slots__ = ("index_only",)
    INDEX_ONLY_FIELD_NUMBER: _ClassVar[int]
    index_only: bool
    def __init__(self, index_only: _Optional[bool] = ...) -> None: ...

class AssetsResponse(_message.Message):
    __slots__ = ("assets", "index", "redeemed")
    ASSETS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    REDEEMED_FIELD_NUMBER: _ClassVar[int]
    assets: _containers.RepeatedCompositeFieldContainer[Asset]
    index: int
    redeemed: int
    def __init__(self, assets: _Optional[_Iterable[_Union[Asset, _Mapping]]] = ..., index: _Optional[int] = ..., redeemed: _Optional[int] = ...) -> None: ...

class Balance(_message.Message):
    __slots__ = ("account", "asset", "free", "locked")
    ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    FREE_FIELD_NUMBER: _ClassVar[int]
    LOCKED_FIELD_NUMBER: _ClassVar[int]
    account: int
    asset: str
    free: str
    locked: str
    def __init__(self, account: _Optional[int] = ..., asset: _Optional[str] = ..., free: _Optional[str] = ..., locked: _Optional[str] = ...) -> None: ...

class AllBalancesRequest(_message.Message):
    __slots__ = ("first_account", "asset")
    FIRST_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    ASSET_FIELD_NUMBER: _ClassVar[int]
    first_account: int
    asset: str
    def __init__(self, first_account: _Optional[int] = ..., asset: _Optional[str] = ...) -> None: ...

class BalancesResponse(_message.Message):
    __slots__ = ("balances", "index", "sequence", "next_account", "frozen")
    BALANCES_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    NEXT_ACCOUNT_FIELD_NUMBER: _ClassVar[int]
    FROZEN_FIELD_NUMBER: _ClassVar[int]
    balances: _containers.RepeatedCompositeFieldContainer[Balance]
    index: int
    sequence: int
    next_account: int
    frozen: bool
    def __init__(self, balances: _Optional[_Iterable[_Union[Balance, _Mapping]]] = ..., index: _Optional[int] = ..., sequence: _Optional[int] = ..., next_account: _Optional[int] = ..., frozen: _Optional[bool] = ...) -> None: ...

class FundingStatusRequest(_message.Message):
    __slots__ = ("source", "omit_totals")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    OMIT_TOTALS_FIELD_NUMBER: _ClassVar[int]
    source: str
    omit_totals: bool
    def __init__(self, source: _Optional[str] = ..., omit_totals: _Optional[bool] = ...) -> None: ...

class FundingStatusResponse(_message.Message):
    __slots__ = ("totals", "next_numbers", "withdrawals", "open_withdrawals", "index", "frozen_accounts")
    class TotalsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class NextNumbersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    TOTALS_FIELD_NUMBER: _ClassVar[int]
    NEXT_NUMBERS_FIELD_NUMBER: _ClassVar[int]
    WITHDRAWALS_FIELD_NUMBER: _ClassVar[int]
    OPEN_WITHDRAWALS_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    FROZEN_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    totals: _containers.ScalarMap[str, str]
    next_numbers: _containers.ScalarMap[str, int]
    withdrawals: _containers.RepeatedCompositeFieldContainer[Funding]
    open_withdrawals: int
    index: int
    frozen_accounts: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, totals: _Optional[_Mapping[str, str]] = ..., next_numbers: _Optional[_Mapping[str, int]] = ..., withdrawals: _Optional[_Iterable[_Union[Funding, _Mapping]]] = ..., open_withdrawals: _Optional[int] = ..., index: _Optional[int] = ..., frozen_accounts: _Optional[_Iterable[int]] = ...) -> None: ...
