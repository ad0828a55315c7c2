"""The tags that decide what the gateway does.  Lists of the fields of outgoing messages have plain numbers."""

from typing import Final


class Tag:
    """Tags by their names in FIX 4.4.  It is no enum, whose members take several times as long to look up."""

    Account: Final = 1
    BeginSeqNo: Final = 7
    ClOrdID: Final = 11
    EndSeqNo: Final = 16
    ExecInst: Final = 18
    MsgSeqNum: Final = 34
    NewSeqNo: Final = 36
    OrderID: Final = 37
    OrderQty: Final = 38
    OrdType: Final = 40
    OrigClOrdID: Final = 41
    PossDupFlag: Final = 43
    Price: Final = 44
    SenderCompID: Final = 49
    SendingTime: Final = 52
    Side: Final = 54
    Symbol: Final = 55
    TargetCompID: Final = 56
    TimeInForce: Final = 59
    TransactTime: Final = 60
    TradeDate: Final = 75
    PossResend: Final = 97
    EncryptMethod: Final = 98
    StopPx: Final = 99
    HeartBtInt: Final = 108
    MinQty: Final = 110
    MaxFloor: Final = 111
    TestReqID: Final = 112
    OrigSendingTime: Final = 122
    GapFillFlag: Final = 123
    ExpireTime: Final = 126
    ResetSeqNumFlag: Final = 141
    CashOrderQty: Final = 152
    PegOffsetValue: Final = 211
    SubscriptionRequestType: Final = 263
    ExpireDate: Final = 432
    MassCancelRequestType: Final = 530
    NextExpectedMsgSeqNum: Final = 789
    PegMoveType: Final = 835
    PegOffsetType: Final = 836


#: The names of those tags.
TAG_NAMES: Final[dict[int, str]] = {tag: name for name, tag in vars(Tag).items() if name[0].isupper()}
