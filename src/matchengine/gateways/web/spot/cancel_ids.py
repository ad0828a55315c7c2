"""The client ids of cancels.  At Binance, the response and the event of a cancel have that id.

Rules of this file.  The exchange records no id of a cancel.  A generated id follows from the order's id, so all
gateways agree on it.  An id that the caller has chosen is known only to this gateway, which notes it before it sends
the cancel, so that no event can come first.  Without that note, the cancel has the generated id.
"""

import re
from collections import OrderedDict
from collections.abc import Iterable
from typing import Final, NamedTuple

_PREFIX: Final = "cancel-"
_GENERATED: Final = re.compile(f"{_PREFIX}([1-9][0-9]{{0,17}})")
_MAX_CHOSEN: Final = 10_000


class ChosenId(NamedTuple):
    """The ``newClientOrderId`` of a cancel."""

    account: int
    symbol: str
    client_id: str


class CancelIds:
    """The ids that callers have chosen for their latest cancels, and the generated ids of all others."""

    def __init__(self) -> None:
        self._chosen: OrderedDict[int, ChosenId] = OrderedDict()

    def choose(self, order_ids: Iterable[int], chosen: ChosenId) -> None:
        """Note the id of a cancel that is about to end these orders."""
        self._chosen.update(dict.fromkeys(order_ids, chosen))
        while len(self._chosen) > _MAX_CHOSEN:
            self._chosen.popitem(last=False)

    def forget(self, order_ids: Iterable[int]) -> None:
        """Undo :meth:`choose` after the cancel has failed."""
        for order_id in order_ids:
            self._chosen.pop(order_id, None)

    def of_order(self, order_id: int) -> str:
        """The client id of the cancel that has ended an order."""
        chosen = self._chosen.get(order_id)
        return chosen.client_id if chosen else f"{_PREFIX}{order_id}"

    def find_order(self, wanted: ChosenId) -> int:
        """The newest order whose cancel has this client id, if it is cancelled; or 0."""
        if generated := _GENERATED.fullmatch(wanted.client_id):
            return int(generated[1])
        return max((order_id for order_id, chosen in self._chosen.items() if chosen == wanted), default=0)
