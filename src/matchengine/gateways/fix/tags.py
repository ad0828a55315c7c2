"""The tags that decide what the gateway or a client does.  Lists of outgoing fields may have plain numbers."""

from typing import Final


class Tag:
    """Tags by their names in FIX 4.4.  It is no enum, whose members take several times as long to look up."""

    Account: Final = 1
    BeginSeqNo: Final = 7
    ClOrdID: Final = 11
    CumQty: Final = 14
    EndSeqNo: Final = 16
    ExecID: Final = 17
    ExecInst: Final = 18
    LastPx: Final = 31
    LastQty: Final = 32
    MsgSeqNum: Final = 34
    NewSeqNo: Final = 36
    OrderID: Final = 37
    OrderQty: Final = 38
    OrdStatus: Final = 39
    OrdType: Final = 40
    OrigClOrdID: Final = 41
    PossDupFlag: Final = 43
    Price: Final = 44
    SenderCompID: Final = 49
    SendingTime: Final = 52
    Side: Final = 54
    Symbol: Final = 55
    TargetCompID: Final = 56
    Text: Final = 58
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
    ExecType: Final = 150
    CashOrderQty: Final = 152
    PegOffsetValue: Final = 211
    SubscriptionRequestType: Final = 263
    BusinessRejectRefID: Final = 379
    ExpireDate: Final = 432
    SecondaryExecID: Final = 527
    MassCancelRequestType: Final = 530
    Username: Final = 553
    Password: Final = 554
    TradeRequestID: Final = 568
    TradeRequestType: Final = 569
    TotNumTradeReports: Final = 748
    NextExpectedMsgSeqNum: Final = 789
    PegMoveType: Final = 835
    PegOffsetType: Final = 836
    LastRptRequested: Final = 912


#: The names of those tags.
TAG_NAMES: Final[dict[int, str]] = {tag: name for name, tag in vars(Tag).items() if name[0].isupper()}
