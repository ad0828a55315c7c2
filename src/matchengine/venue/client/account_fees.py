"""An account's own fee rates, in requests and responses."""

from collections.abc import Mapping
from numbers import Integral
from typing import Any, Final

from matchengine.errors import RefusedError
from matchengine.exchange.types import WHOLE_RATE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import FeeArguments, whole_number

FEE_NAMES: Final = tuple(FeeArguments.__annotations__)


def fees_request(account: int, symbol: str, rates: Mapping[str, Any]) -> pb.SetFeesRequest:
    """The request for the arguments of ``set_fees``."""
    request = pb.SetFeesRequest(account=whole_number("account", account), symbol=symbol)
    for name, rate in rates.items():
        if name not in FEE_NAMES:
            raise TypeError(f"{name}: is not one of {', '.join(FEE_NAMES)}")
        if rate is None:
            setattr(request, f"clear_{name}", True)
            continue
        if isinstance(rate, bool) or not isinstance(rate, Integral):
            raise TypeError(f"{name}: {rate!r:.40} is not a whole number of millionths, such as 500 for 0.05 %")
        if abs(int(rate)) > WHOLE_RATE:
            raise RefusedError(f"{name}: {rate} millionths are more than the whole amount")
        setattr(request, name, int(rate))
    return request


def fees_in(account: pb.AccountResponse, symbol: str) -> pb.AccountFees | None:
    """An account's rates in an instrument, or None if it pays the instrument's."""
    return next((each for each in account.fees if each.symbol == symbol), None)


def own_rate(fees: pb.AccountFees | None, name: str) -> int | None:
    """The own ``maker_fee`` or ``taker_fee``, as ``set_fees`` takes it."""
    field: Any = f"own_{name}"
    return getattr(fees, field) if fees is not None and fees.HasField(field) else None
