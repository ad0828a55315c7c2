"""The options with which ``matchengine instrument add`` and ``set`` name assets, and how those are shown."""

from typing import Annotated, Any, Literal

from cyclopts import Parameter

from matchengine.cli.options import whole
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.exchange.types import WHOLE_RATE
from matchengine.venue.client.arguments import ASSET_OPTIONS

BaseAsset = Annotated[
    str | None, Parameter(help="The base asset, which is bought and sold. With assets, every order needs funds.")
]
QuoteAsset = Annotated[
    str | None, Parameter(help="The quote asset, in which prices are stated. Neither asset can be changed later.")
]
FeeMode = Annotated[
    Literal["quote", "received"] | None,
    Parameter(
        help="Charge fees in the quote asset (`quote`, the initial mode), or in the asset that each side receives."
    ),
]
MaxFee = Annotated[
    int | None,
    whole(0, WHOLE_RATE),
    Parameter(
        help="The maximum fee rate that may be charged in the quote asset, in millionths; initially 0. "
        "A buy order locks enough funds to pay a fee at this rate."
    ),
]
FeeAccount = Annotated[
    int | None, whole(0, LAST_ACCOUNT), Parameter(help="The account that collects fees and pays rebates; initially 0.")
]


def given_assets(options: dict[str, Any]) -> dict[str, Any]:
    """Those of a command's options that are about assets, and were given."""
    return {name: options[name] for name in ASSET_OPTIONS if options[name] is not None}


def require_both(symbol: str, assets: dict[str, Any]) -> None:
    """Raise ValueError unless the base and the quote asset are named."""
    if missing := [f"--{name}" for name in ("base", "quote") if name not in assets]:
        raise ValueError(f"{symbol} has no assets yet; give {' and '.join(missing)} as well")
