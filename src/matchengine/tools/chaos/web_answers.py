"""Signed requests about orders, and what a client may conclude from a web gateway's responses."""

from http import HTTPStatus
from typing import Final, NamedTuple
from urllib.parse import urlencode

import msgspec

from matchengine.gateways.web.server.signatures import ApiKey, sign
from matchengine.tools.chaos.beliefs import Beliefs, Cause, Confirmation, Rejection
from matchengine.tools.chaos.bot_market import SYMBOL

#: Longer than a gateway waits for the cluster.
ANSWER_S: Final = 15.0

_BY_CODE: Final = {-1021: Cause.LATE, -1015: Cause.STRICT_LIMIT, -2013: Cause.NO_SUCH_ORDER}
#: These share their codes with other errors.
_BY_TEXT: Final = {
    "Unknown order sent.": Cause.NOT_OPEN,
    "Filter failure: MAX_NUM_ORDERS": Cause.STRICT_LIMIT,
    "Account has insufficient balance for requested action.": Cause.NO_FUNDS,
    "Order would immediately match and take.": Cause.WOULD_TRADE,
}


def order_path(key: ApiKey, time_ms: int, **values: object) -> str:
    """The signed path of a request about an order in the bots' market."""
    query = urlencode({"symbol": SYMBOL, **values, "timestamp": time_ms})
    return f"/api/v3/order?{query}&signature={sign(key.secret, query)}"


class WebAnswer(NamedTuple):
    """A response; without one, the status says that the gateway is unavailable."""

    status: int = HTTPStatus.SERVICE_UNAVAILABLE
    body: str = ""

    @property
    def is_success(self) -> bool:
        """Whether the body is a result."""
        return self.status == HTTPStatus.OK

    @property
    def is_refusal(self) -> bool:
        """Whether the gateway says that it has not executed the request."""
        return HTTPStatus.BAD_REQUEST <= self.status < HTTPStatus.INTERNAL_SERVER_ERROR

    @property
    def is_unknown(self) -> bool:
        """Whether the request may or may not have been executed."""
        return not (self.is_success or self.is_refusal)

    @property
    def cause(self) -> Cause:
        """The reason of a refusal."""
        error = msgspec.json.decode(self.body)
        return _BY_CODE.get(error["code"]) or _BY_TEXT.get(error["msg"], Cause.OTHER)


def note_order_answer(
    beliefs: Beliefs, client_id: str, answer: WebAnswer, *, is_resent: bool = False, is_strict: bool = False
) -> None:
    """Note the response to a new order, from a gateway that ``is_strict`` or not."""
    beliefs.resent += is_resent and not answer.is_unknown
    if answer.is_success:
        order = msgspec.json.decode(answer.body)
        beliefs.accepted.add(client_id)
        beliefs.confirmations.add(Confirmation(client_id, order["orderId"], order["status"], order["executedQty"]))
    elif answer.is_refusal:
        beliefs.rejections.append(Rejection(client_id, answer.cause, answer.body, is_strict=is_strict))
        may_be_executed_before = is_resent and answer.cause is Cause.LATE
        if not may_be_executed_before:
            beliefs.denied[client_id] = answer.body
