"""What the operator of a gateway says about the session of one client."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from matchengine.exchange.types import SelfTrade
from matchengine.gateways.fix.schedule import SessionSchedule

MAX_ACCOUNT: Final = 2**32 - 1


@dataclass(frozen=True)
class SessionSettings:
    """The session of a client that trades for ``account``."""

    account: int
    #: What the client has in Account (1) in the place of the number, or "".
    account_name: str = ""
    #: What a Logon must have in Username (553) and Password (554); "" accepts anything.
    username: str = ""
    password: str = field(default="", repr=False)
    #: Of all orders of the session, because FIX 4.4 has no field for it.
    self_trade: SelfTrade = SelfTrade.ALLOWED
    #: A drop copy: the client gets reports and may ask, but cannot send or change orders.
    is_read_only: bool = False
    #: The numbers begin again in each of its periods.  Without one, the session is always open.
    schedule: SessionSchedule | None = None
