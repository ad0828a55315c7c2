"""Options shared by several commands."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter, Token

from matchengine.exchange.client_ids import MAX_TEXT_ID, number_of
from matchengine.exchange.grants import LAST_ACCOUNT, account_range
from matchengine.exchange.layout import MAX_ACCOUNTS

DEFAULT_ADDRESSES = "127.0.0.1:50051"
DEFAULT_WEB_KEYS = Path("web-keys.json")
_MAX_DIGITS = 30
_SHOWN = 40

Addresses = Annotated[
    str,
    Parameter(
        name=("--addresses", "--target"),
        env_var="MATCHENGINE_ADDRESSES",
        help="Nodes as host:port, separated by commas; a `multi:///` prefix is optional. "
        "List all voters, so that the command still works when one is down.",
    ),
]
Tls = Annotated[
    str,
    Parameter(
        env_var="MATCHENGINE_TLS",
        help="Directory with your certificate, created by `matchengine cert`. Without it, traffic is not encrypted.",
    ),
]
WebKeys = Annotated[
    Path,
    Parameter(
        env_var="MATCHENGINE_WEB_KEYS",
        help="File with the API keys of web clients. `matchengine access key` adds keys to it.",
    ),
]
ProbesAndMetrics = Annotated[
    str, Parameter(help="host:port for `/livez`, `/readyz` and `/metrics`; see docs/guides/monitoring.md.")
]
Flag = Annotated[bool, Parameter(negative="")]
Json = Annotated[bool, Parameter(negative="", help="Print JSON.")]


def whole(low: int | None = None, high: int | None = None, name: str = "") -> Parameter:
    """A parameter that accepts whole numbers only; the parser itself would round.  An argument needs its ``name``."""
    rule = "a whole number" if low is None or high is None else f"a whole number from {low} to {high}"

    def convert(_: type, tokens: Sequence[Token]) -> int:
        text, place = tokens[0].value, "" if tokens[0].keyword else f"{name} "
        digits = text.removeprefix("-")
        if not (digits.isascii() and digits.isdigit() and len(digits) <= _MAX_DIGITS):
            raise ValueError(f"{place}{text[:_SHOWN]!r} is not {rule}")
        number = int(text)
        if (low is not None and number < low) or (high is not None and number > high):
            raise ValueError(f"{place}{number} is not {rule}")
        return number

    converter: Callable[..., int] = convert
    return Parameter(converter=converter)


def parse_accounts(text: str) -> range:
    """The accounts of the argument ACCOUNT, which is one or a range."""
    found = account_range(text)
    if found is None:
        raise ValueError(f"ACCOUNT {text[:40]!r} is not a whole number from 0 to {LAST_ACCOUNT}, or a range: 100-199")
    accounts = range(found[0], found[1] + 1)
    if not 1 <= len(accounts) <= MAX_ACCOUNTS:
        raise ValueError(f"ACCOUNT {text} is not a rising range of up to {MAX_ACCOUNTS} accounts")
    return accounts


def _order_name(low: int) -> Parameter:
    """A parameter for a client order id: a number from ``low`` on, or a text."""
    rule = f"a number from {low} on, or 1 to {MAX_TEXT_ID} printable ASCII characters without spaces"

    def convert(_: type, tokens: Sequence[Token]) -> int | str:
        text, place = tokens[0].value, "" if tokens[0].keyword else "ID "
        if not number_of(text) or (low and text == "0"):
            raise ValueError(f"{place}{text[:_SHOWN]!r} is not {rule}")
        # 007 is a text for the exchange, and another id than 7.
        is_number = text.isdigit() and text == str(int(text)) and int(text) < 2**64
        return int(text) if is_number else text

    converter: Callable[..., int | str] = convert
    return Parameter(converter=converter)


Whole = Annotated[int, whole()]
OrderName = Annotated[int | str, _order_name(1)]
#: A client order id that may be omitted.
OptionalOrderName = Annotated[int | str, _order_name(0)]
Account = Annotated[int, whole(0, 2**32 - 1), Parameter(help="The trading account.")]
