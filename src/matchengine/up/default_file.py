"""The files of the venues that ``matchengine up`` runs when none is named."""

import re
from pathlib import Path
from typing import Final, Literal

from matchengine.up.venue_file.reading import EXAMPLES
from matchengine.util.durable_files import make_directory, replace_file

#: Not in the directory of `venue.toml`: a file that is written later would inherit the example's accounts and keys.
DEFAULT_VENUE: Final = Path("crypto-data", "venue.toml")

type BinanceMarket = Literal["spot", "futures"]

_BINANCE_SPOT: Final = """\
# The crypto example with the rules of the pytest fixture `binance`. docs/guides/venue.md says what you can add here.

extends = "drill"

[venue]
"""


def write_default_file() -> Path:
    """Copy the crypto example into its own directory, unless an earlier start has done so; returns the copy."""
    if not DEFAULT_VENUE.exists():
        text = EXAMPLES["crypto"].read_text(encoding="utf-8")
        if DEFAULT_VENUE.with_name("node1").exists():  # of an earlier release, whose journal may be longer
            text = re.sub(r"(?m)^journal_", "# journal_", text)
        _write(DEFAULT_VENUE, text)
    return DEFAULT_VENUE


def write_binance_file(market: BinanceMarket) -> Path:
    """Write the file of a market with the fixture's rules, unless an earlier start has done so; returns its path."""
    path = Path(f"binance-{market}-data", "venue.toml")
    if not path.exists():
        _write(path, _BINANCE_SPOT if market == "spot" else EXAMPLES["futures"].read_text(encoding="utf-8"))
    return path


def _write(path: Path, text: str) -> None:
    """Write a venue file that keeps its data beside itself."""
    make_directory(path.parent)
    replace_file(path, text.replace("[venue]\n", '[venue]\ndirectory = "."\n', 1).encode())
