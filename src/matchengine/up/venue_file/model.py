"""What a venue file declares, checked, and with numbers spelt as the exchange spells them.

Rules of this file.  A dictionary of settings has only what the file names; all else stays as the cluster has it.
"""

from datetime import UTC, date, datetime
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple

import msgspec

from matchengine.cluster.local import ClusterEngine
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.web.server.limits import DEFAULT_LIMITS
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.readers.recordings.workload import RecordingFormat
from matchengine.up.traders.agents import AGENTS
from matchengine.up.traders.market import USUAL_SIZE
from matchengine.venue.client.arguments import time_ns
from matchengine.venue.client.futures import DEFAULT_BRACKETS

#: The accounts from here on are those of the order flow.
FIRST_FLOW_ACCOUNT: Final = 1_000_000_000
#: The insurance fund of contracts.  No flow has this account, because instruments are numbered from 1.
FUND_ACCOUNT: Final = FIRST_FLOW_ACCOUNT
#: Those which the clock of a test venue can show.
CLOCK_YEARS: Final = range(1980, 2200)
MAX_CLOCK_SPEED: Final = 1_000_000
MARGIN_TYPES: Final = ("cross", "isolated")

#: On loopback only the user's own bots call, all from one address.  They do not reach this request weight a second.
_OWN_WEIGHT: Final = 50_000


def first_account(instrument: int) -> int:
    """The first of the accounts with which the venue itself trades in an instrument."""
    return FIRST_FLOW_ACCOUNT + AGENTS * instrument


def clock_time_ns(field: str, time: str | date) -> int:
    """A time for the clock of a test venue, in nanoseconds since the epoch.  Without a time zone it is in UTC."""
    try:
        parsed = datetime.fromisoformat(str(time))
    except ValueError:
        raise ValueError(f"{field}: {str(time)[:40]!r} is not a time such as 2026-01-05T09:00:00Z") from None
    if parsed.year not in CLOCK_YEARS:
        raise ValueError(f"{field}: {time} is not in the years {CLOCK_YEARS[0]} to {CLOCK_YEARS[-1]}")
    return time_ns(field, parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC))


class UpSettings(msgspec.Struct, frozen=True):
    """The table ``[venue]``.  A port of 0 stands for a free one."""

    nodes: int
    directory: Path
    #: Of the first node.
    port: int
    web: str
    fix: str
    #: Accounts as in ``matchengine web --ranking``, or "".
    ranking: str
    ranking_asset: str
    https: Path | None
    insecure: bool
    engine: ClusterEngine
    #: Whether it is a test venue, which has controls and a clock of its own.
    test: bool
    #: In nanoseconds since the epoch, and as a multiple of real time; None for the default of what runs the venue.
    clock_start: int | None
    clock_speed: float | None
    #: The nodes' options of these names; None leaves a node its default.
    journal_size: int | None = None
    journal_days: int | None = None
    feed_memory: int | None = None
    #: The web gateway's option of this name.
    max_client_connections: int = DEFAULT_LIMITS.max_client_connections
    #: It includes the key ``strict`` of each instrument.
    strict: StrictRules | None = None
    #: Whether files of candles need no common date.
    mixed_dates: bool = False

    @property
    def as_binance(self) -> bool:
        """Whether the web gateway behaves as Binance does."""
        return self.strict is not None and self.strict.as_binance

    @staticmethod
    def own_certificate(directory: Path) -> Path:
        """What ``https = true`` stands for in a venue's directory.  ``up`` makes that certificate."""
        return directory / "certificates" / "web"

    @property
    def node_options(self) -> list[str]:
        """For the command line of each node."""
        given = {name: getattr(self, name) for name in ("journal_size", "journal_days", "feed_memory")}
        return [f"--{name.replace('_', '-')}={value}" for name, value in given.items() if value is not None]

    @property
    def keys(self) -> Path:
        """The key file."""
        return self.directory / "web-keys.json"

    @property
    def max_client_weight(self) -> int:
        """The gateway's limit of that name."""
        return DEFAULT_LIMITS.max_client_weight if self.https or self.insecure else _OWN_WEIGHT


class SimulatedFlow(msgspec.Struct, frozen=True):
    """Simulated traders, with the options of ``matchengine market``; ``volatility`` is in percent."""

    price: str
    volatility: float
    rate: int
    seed: int
    #: For how long the market has traded before its first start.
    past_s: int
    #: The lots that the last maker quotes on each side, or 0 for its usual size.
    depth: int = 0
    #: The notional of the smallest orders.
    size: float = USUAL_SIZE
    #: Whether trading in real time ignores the seed.
    unpredictable: bool = False


class RecordedFlow(msgspec.Struct, frozen=True):
    """A recording that ``matchengine replay`` reads, played ``speed`` times as fast as it was made."""

    path: Path
    format: RecordingFormat
    speed: float


#: When a resting order fills: as soon as the price is at it, or only when the price trades through it.
FillRule = Literal["touch", "through"]


class CandleFlow(msgspec.Struct, frozen=True):
    """Files of candles, whose first ``past_s`` are the market's past.  The name of a path may be a pattern.

    Their times are moved by a multiple of ``align_s`` and of their interval.
    """

    paths: tuple[Path, ...]
    past_s: int
    align_s: int
    #: Of the path inside the candles.
    seed: int = 1
    #: Only in a contract: files of the mark's candles, and of funding rates.
    marks: tuple[Path, ...] = ()
    funding: tuple[Path, ...] = ()
    #: These two are None if the file does not say, because a backtest has other defaults.
    fills: FillRule | None = None
    spread_ticks: int | None = None

    @property
    def name(self) -> str:
        """What a message calls the files."""
        return name_of_files(self.paths)


def name_of_files(paths: tuple[Path, ...]) -> str:
    """What a message calls files that are read like one."""
    first, *others = paths
    return f"{first} and {len(others)} more" if others else str(first)


class BracketEntry(NamedTuple):
    """A contract's bracket, as the client's ``list_contract`` takes it."""

    cap: str
    max_leverage: int
    maintenance_rate: int


class InstrumentEntry(msgspec.Struct, frozen=True):
    """An instrument.  ``assets`` and ``rules`` are arguments of the client's ``set_assets`` and ``set_rules``."""

    symbol: str
    tick: str
    lot: str
    assets: dict[str, Any]
    rules: dict[str, Any]
    #: "" for no calendar; None if the file does not say.
    calendar: str | None
    flow: SimulatedFlow | RecordedFlow | CandleFlow | None
    #: Whether the lot is a built-in file's, which may have had another one when the cluster was founded.
    has_inherited_lot: bool = False
    #: Only of a contract: the keyword arguments of the client's ``list_contract``, always with ``asset``.
    contract: dict[str, Any] | None = None
    #: Of a contract; "" if the file does not say.
    funding_rate: str = ""

    @property
    def max_leverage(self) -> int:
        """The highest leverage in a contract that is listed with these terms."""
        brackets = (self.contract or {}).get("brackets", DEFAULT_BRACKETS)
        return BracketEntry(*brackets[0]).max_leverage


class FuturesSettings(NamedTuple):
    """What an account's owner chooses on Binance's site, for all contracts.  None leaves a setting as it is."""

    hedge_mode: bool | None = None
    leverage: int | None = None
    #: One of ``MARGIN_TYPES``.
    margin_type: str | None = None


NO_SETTINGS: Final = FuturesSettings()


class AccountEntry(msgspec.Struct, frozen=True):
    """One account, which is granted to the trader ``name``."""

    name: str
    number: int
    #: What is deposited in all, by asset.
    funds: dict[str, str]
    #: Arguments of the client's ``set_limits`` by symbol; "" has those for all instruments.
    limits: dict[str, dict[str, Any]]
    #: What is deposited in all into its futures wallet, or "".
    futures: str = ""
    settings: FuturesSettings = NO_SETTINGS
    #: Arguments of the client's ``set_fees`` by symbol.
    fees: dict[str, dict[str, int | None]] = {}


class Roster(msgspec.Struct, frozen=True):
    """The file at ``path`` has real names for some ``accounts``."""

    path: Path
    accounts: range
    #: For each name, its account if the file gives one.
    people: dict[str, int | None]
    #: For a name from the column ``name`` and another, the first alone.  Release 0.4.0 has named accounts so.
    short_names: dict[str, str]
    #: What was skipped or ignored.
    notes: list[str]


class VenueFile(msgspec.Struct, frozen=True):
    """A whole file.  A table with a ``count`` has become that many accounts, keys and sessions."""

    path: Path
    up: UpSettings
    #: Decimals by symbol.
    assets: dict[str, int]
    #: Arguments of the client's ``set_calendar`` by name.
    calendars: dict[str, dict[str, Any]]
    instruments: tuple[InstrumentEntry, ...]
    accounts: tuple[AccountEntry, ...]
    #: Of accounts and operators.  One whose ``key`` is empty is made once, with a secret unless it has a public key.
    keys: tuple[ApiKey, ...]
    #: By the SenderCompIDs of the clients.
    sessions: dict[str, SessionSettings]
    rosters: tuple[Roster, ...] = ()
    #: Those of "port", "web" and "fix" for which the file names no port, and whose usual port may be replaced.
    unchosen_ports: frozenset[str] = frozenset()
    #: The declared decimals of the assets with ``widen``.  A cluster may have any number from these up.
    min_decimals: dict[str, int] = {}
    #: Lets a test venue's flows act as they do in real time, for our own tests of that.  No key of a file sets it.
    has_live_flows: bool = False
    #: Such a test venue trades only the end of its files' past, and closes no silent connection.  No key sets it.
    is_for_backtest: bool = False

    @property
    def contract_asset(self) -> str:
        """The asset in which all contracts are settled; "" without a contract."""
        return next((each.contract["asset"] for each in self.instruments if each.contract), "")

    @property
    def has_only_contracts(self) -> bool:
        """Whether it has a contract, and no spot market."""
        return bool(self.instruments) and all(each.contract for each in self.instruments)

    def account_number(self, account: str | int) -> int:
        """The number of the account with this name or number; raises ValueError for an unknown name."""
        numbers = {each.name: each.number for each in self.accounts}
        if account in numbers:
            return numbers[account]
        if isinstance(account, int) or str(account).isdecimal():
            return int(account)
        raise ValueError(f"account: {account!r:.40} is not in the venue file, which has {', '.join(numbers) or 'none'}")
