"""The weight limit of Binance's futures, which is apart from spot's, and the weights that depend on the rows."""

from collections.abc import Mapping
from typing import Final

from matchengine.gateways.web.server.binance_weights import Values, Weight

#: Of an address in a minute.
LIMIT: Final = 2400
#: The weight of opening a connection to the WebSocket API.
OF_CONNECTING: Final = 5


def _by_limit(weights: Mapping[int, int], highest: int) -> Weight:
    """``weights`` has the weight up to each number of rows."""

    def weigh(values: Values) -> int:
        text = values.get("limit", "")
        rows = int(text[:20]) if text.isdecimal() else 500
        return next((weight for most, weight in weights.items() if rows <= most), highest)

    return weigh


OF_CANDLES: Final = _by_limit({99: 1, 499: 2, 1000: 5}, 10)
OF_DEPTH: Final = _by_limit({50: 2, 100: 5, 500: 10}, 20)
