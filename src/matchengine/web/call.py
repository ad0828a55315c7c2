"""A request, by REST or by WebSocket."""

from __future__ import annotations

from math import inf
from typing import Any, NamedTuple

from matchengine.v1 import exchange_pb2 as pb
from matchengine.web.parameters import Parameters
from matchengine.web.signatures import ApiKey


class Call(NamedTuple):
    """The parameters of a request, and the account that has signed it; 0 without a signature.

    From ``deadline_s`` on, a time of the event loop, nothing more must be sent to the exchange for it.
    ``client`` is the name under which it counts for the limits, and ``key`` has signed it.
    """

    parameters: Parameters
    account: int = 0
    deadline_s: float = inf
    client: str = ""
    key: ApiKey | None = None

    @property
    def trader(self) -> str:
        """The trader for whom the key was made, or ``""``."""
        return "" if self.key is None else self.key.trader

    def command(self, **fields: Any) -> pb.Command:
        """A command for the account and the trader of the key."""
        return pb.Command(account=self.account, trader=self.trader, **fields)
