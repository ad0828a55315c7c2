"""The pairs that files of candles are named after."""

import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.errors import InputError
from matchengine.up.flows.candle_file import matching_files

#: The quote assets, each with Binance's usual minimum notional.  A symbol has the first that ends it.
MIN_NOTIONALS: Final = {
    **dict.fromkeys(("USDT", "USDC", "FDUSD", "BUSD", "TUSD", "USD", "EUR"), "5"),
    "TRY": "10",
    "BTC": "0.0001",
    "ETH": "0.001",
    "BNB": "0.01",
}
#: Before USD, the last letter of these coins would be taken for the first of BUSD or TUSD.
_ENDING_IN_B_OR_T: Final = ("BNB", "SHIB", "APT", "BAT", "DOT", "FET", "GRT", "USDT", "VET", "XBT")
#: Words that are joined as the assets of a pair may be.
_PHRASE: Final = re.compile(r"[A-Z0-9]+(?:[_-][A-Z0-9]+)*")


class Pair(NamedTuple):
    """The asset that is traded, and the one that pays for it."""

    base: str
    quote: str

    @property
    def symbol(self) -> str:
        """Its name at Binance."""
        return self.base + self.quote


def files_by_pair(patterns: Iterable[Path]) -> dict[Pair, list[Path]]:
    """The files that the patterns match; InputError for one whose name has no symbol."""
    files: dict[Pair, list[Path]] = {}
    for path in matching_files(patterns):
        files.setdefault(_pair_of(path), []).append(path)
    return files


def _pair_of(path: Path) -> Pair:
    for phrase in _PHRASE.findall(path.name.upper().removeprefix("BINANCE_")):
        words = re.split("[_-]", phrase)
        for place, word in enumerate(words):
            if pair := _pair_of_two_words(words[place:]) or _pair_of_one_word(word):
                return pair
    raise InputError(
        f"{path}: the name has no symbol that ends in one of {', '.join(MIN_NOTIONALS)}, as BTCUSDT-1m.csv has; "
        "rename it, or use a venue file"
    )


def _pair_of_two_words(words: Sequence[str]) -> Pair | None:
    base, quote, following = [*words, "", ""][:3]
    # As in BTCUSDT_USD-M.  WBTC and WBETH also end in a quote asset, but are coins.
    is_whole_symbol = base.endswith(("USDT", "USDC")) and base not in MIN_NOTIONALS
    # In data_BTC_USDT the pair begins a word later.  In BTC_USDT_USDT, freqtrade adds the asset of settlement.
    begins_later = following in MIN_NOTIONALS and following not in (base, quote)
    if quote not in MIN_NOTIONALS or is_whole_symbol or begins_later:
        return None
    return Pair(base, quote)


def _pair_of_one_word(word: str) -> Pair | None:
    if word in MIN_NOTIONALS:
        return None
    if word.endswith("USD") and word.removesuffix("USD") in _ENDING_IN_B_OR_T:
        return Pair(word.removesuffix("USD"), "USD")
    return next((Pair(word.removesuffix(quote), quote) for quote in MIN_NOTIONALS if word.endswith(quote)), None)
