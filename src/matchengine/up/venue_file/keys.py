"""The keys of a venue file, table by table.  The reader accepts only these, and the documentation site lists them.

The texts are Markdown, with links from the root of the repository.  A key with ``option_of`` means what that command's
option of the same name means; the command's ``--help`` explains it.
"""

from typing import Final, NamedTuple, get_type_hints

from matchengine.venue.client.arguments import DAILY_TIMES, DecimalValue, LimitArguments, RuleArguments


class Key(NamedTuple):
    """What a key takes and means.  A ``default`` is a TOML value in backticks, or else a description."""

    kind: str
    meaning: str = ""
    default: str = ""
    option_of: str = ""


class KeyTable(NamedTuple):
    """The keys that can stand together, with a heading and an introduction for the manual."""

    heading: str
    text: str
    keys: dict[str, Key]


_FLAG: Final = "boolean"
_WHOLE: Final = "integer"
_NUMBER: Final = "number"
_DECIMAL: Final = "decimal"
_TEXT: Final = "text"
_PATH: Final = "path"
_TABLE: Final = "table"
_OPTIONS: Final = "boolean or table"
_REQUIRED: Final = "required"
_KINDS: Final = {bool: _FLAG, int: _WHOLE, str: _DECIMAL, DecimalValue: _DECIMAL}


def _rule(kind: str, meaning: str = "", default: str = "") -> Key:
    return Key(kind, meaning, default, option_of="instrument set")


def _rule_of(name: str, hint: type) -> Key:
    if name in DAILY_TIMES:
        return _rule(_TEXT, "[Daily times](docs/reference/auctions.md#phases) are in UTC, and exclude a calendar.")
    return _rule(_KINDS.get(hint, _TEXT))


_LIMITS: Final = {
    name: Key(_KINDS[hint], option_of="account set") for name, hint in get_type_hints(LimitArguments).items()
}

TOP: Final = KeyTable(
    "The top of the file",
    "The file must be UTF-8 or UTF-16, with at most 1,000,000 characters, 1,000 accounts, and 4,000 amounts in "
    "`funds`.",
    {
        "extends": Key(_TEXT, "The [built-in file](docs/guides/venue.md#extending-a-file) that this file builds on."),
        "venue": Key(_TABLE, "The settings of `up`."),
        "assets": Key(_TABLE, "A table for each asset."),
        "calendars": Key(_TABLE, "A table for each calendar."),
        "instruments": Key(_TABLE, "A table for each spot market."),
        "contracts": Key(_TABLE, "A table for each perpetual future."),
        "accounts": Key(_TABLE, "A table for each account, or for several identical accounts."),
        "operators": Key(_TABLE, "A table for each operator."),
    },
)

VENUE: Final = KeyTable(
    "`[venue]`",
    "These settings configure `up`. `apply` uses only `directory`, to find the cluster and the key file. In `port`, "
    "`web` and `fix`, port 0 picks a free port. Nodes keep the ports of their first start, and a gateway keeps its "
    "port if that is still free. If the file names no port, `up` takes [the usual one, or else a free one]"
    "(docs/guides/venue.md#ports).",
    {
        "nodes": Key(_WHOLE, "1 or 3. A test venue has one node.", "`3`"),
        "engine": Key(
            _TEXT,
            'The [Raft backend](docs/guides/engines.md): `"matchengine"`, `"hashicorp"` or `"mixed"`. `up --engine` '
            "overrides it.",
            '`"matchengine"`',
        ),
        "directory": Key(_PATH, "The data directory.", "`venue-data` for `venue.toml`"),
        "port": Key(_WHOLE, "The first node's port. The other nodes use the next ports.", "usually `50051`"),
        "web": Key(
            _TEXT,
            "The host:port of the [web gateway](docs/guides/web-gateway.md), or only the host; the usual port is 8080.",
            '`"127.0.0.1"`',
        ),
        "fix": Key(
            _TEXT,
            "The same for the [FIX gateway](docs/guides/fix.md), which runs if an account has a session; the usual "
            "port is 9878.",
            '`"127.0.0.1"`',
        ),
        "https": Key(
            "boolean or path",
            "A directory with `tls.crt` and `tls.key` for the web gateway, or `true` to generate a certificate for "
            "this machine.",
            "`false`",
        ),
        "insecure": Key(
            _FLAG,
            "Lets the gateways listen beyond loopback without encryption. FIX needs this even with `https`. Logging in "
            "to the page from another machine still needs `https`.",
            "`false`",
        ),
        "strict": Key(
            _OPTIONS,
            "`true` makes the web gateway reject what Binance rejects. A table such as `{ max_num_orders = 500 }` also "
            "changes [the limits](docs/guides/web-gateway.md#a-strict-gateway). "
            "`{ weight_per_minute = 6000, idempotent = false, as_binance = true }` makes it count, repeat and answer "
            "requests as Binance does, like the fixture `binance`.",
            "`false`",
        ),
        "ranking": Key(
            _TEXT, 'The accounts whose [profits are public](docs/guides/page.md#the-ranking), such as `"1-30,41"`.'
        ),
        "ranking_asset": Key(_TEXT, "The asset in which profits are counted.", "the first instrument's `quote`"),
        "journal_size": Key(
            _WHOLE,
            "Each node's [retention](docs/guides/journal.md#retention) in MiB; 0 is unlimited.",
            "4096, or 0 in a test venue",
        ),
        "journal_days": Key(_WHOLE, "Each node's retention in days; 0 is unlimited.", "30, or 0 in a test venue"),
        "feed_memory": Key(_WHOLE, "The MiB of recent events that each node keeps in memory.", "64"),
        "max_client_connections": Key(
            _WHOLE, "The most connections to the web gateway from one address, up to 3,000; a page holds 10.", "`900`"
        ),
        "mixed_dates": Key(
            _FLAG,
            "Accepts files of candles [without a common date](docs/specifications/candle-files.md#one-calendar). "
            "A backtest never accepts them.",
            "`false`",
        ),
        "test": Key(
            _FLAG,
            "Runs a [test venue](docs/guides/test-clock.md), with one node and a clock that you control.",
            "`false`",
        ),
        "clock_start": Key("time", "The start of [a test venue's clock](docs/guides/test-clock.md#the-clock).", "now"),
        "clock_speed": Key(_NUMBER, "The speed of that clock, as a multiple of real time; 0 stops it.", "1"),
    },
)

ASSET: Final = KeyTable(
    "`[assets.SYMBOL]`",
    "See [assets](docs/reference/money.md#assets).",
    {
        "decimals": Key(_WHOLE, "The decimals of the asset's smallest unit, from 0 to 18.", _REQUIRED),
        "widen": Key(
            _FLAG,
            "Gives the asset more decimals if tick times lot of an instrument that it pays for needs them. The first "
            "start fixes their number.",
            "`false`",
        ),
    },
)

CALENDAR: Final = KeyTable(
    "`[calendars.NAME]`",
    "The keys are those of a [calendar file](docs/reference/calendars.md#the-definition). The table replaces the whole "
    "definition, so an omitted key returns to its default.",
    {},
)

INSTRUMENT: Final = KeyTable(
    "`[instruments.SYMBOL]`",
    "The manual explains [limits and price bands](docs/reference/risk.md#instrument-limits), "
    "[positions](docs/reference/risk.md#positions-fees-and-cash) and [fees](docs/reference/money.md#fees).",
    {
        "like": Key(
            _TEXT,
            "Another instrument, whose keys apply unless this table has its own; `flow` and `reference_price` are not "
            "copied. Give `base` too. A new `base` or `quote` is declared like the other instrument's. With another "
            "`base`, the lowest and highest prices and quantities are not copied, and with another `quote` the prices "
            "and amounts. The other instrument may be an inherited one that the file removes.",
        ),
        "exchange_info": Key(
            _PATH,
            "A [saved `exchangeInfo`](docs/guides/venue.md#a-pair-from-binance) of Binance, which gives this symbol "
            "its assets, tick, lot and filters, unless this table has its own keys.",
        ),
        "tick": Key(_DECIMAL, "The price increment.", '`"0.01"`'),
        "lot": Key(_DECIMAL, "The quantity increment.", '`"1"`'),
        "base": Key(_TEXT, "The declared asset that is traded. Without `base` and `quote`, orders need no funds."),
        "quote": Key(_TEXT, "The declared asset that pays for it."),
        "fee_mode": Key(
            _TEXT,
            'Whether fees are paid in the `"quote"` asset, or in the asset that is `"received"`.',
            'initially `"quote"`',
        ),
        "fee_account": Key(_WHOLE, "The account that collects the fees.", "initially 0"),
        "max_fee": Key(
            _WHOLE,
            "The highest fee allowed, in millionths. If omitted, it rises with the fees, which "
            "[needs an empty book](docs/guides/venue.md#applying-it).",
            "the highest fee so far",
        ),
        "calendar": Key(_TEXT, 'A declared calendar, or `""` for none.'),
        "strict": Key(
            _TABLE, "In a strict venue, this market's own [filters](docs/guides/web-gateway.md#a-strict-gateway)."
        ),
        "flow": Key(_TABLE, "What keeps the market active; see below."),
        **{name: _rule_of(name, hint) for name, hint in get_type_hints(RuleArguments).items()},
        # These rules need more words than their options have.
        "phase": Key(
            _TEXT,
            'A phase, such as `"halted"`. Usually omitted, because every `apply` and every start returns the market to '
            "this phase.",
        ),
        "closes_at": _rule(
            "time",
            'It needs no quotes, and `"never"` removes it. `apply` sets no phase after '
            "[the closing time](docs/reference/risk.md#the-closing-time).",
        ),
        "positions": _rule(_FLAG, default="`true`"),
        "price_steps": _rule(_TEXT),
        "reference_price": _rule(_DECIMAL, "`apply` never overwrites it, because auctions move it."),
        "refresh_seed": _rule(
            _WHOLE, "`apply` cannot read it back, so it sets it only along with another change to the instrument."
        ),
        "taker_fee": _rule(_WHOLE, "1000 is 0.1 %."),
    },
)

CONTRACT: Final = KeyTable(
    "`[contracts.NAME]`",
    "A [perpetual contract](docs/reference/futures.md), whose name ends with its asset, such as `BTCUSDT`. It is the "
    "instrument `NAME-PERP`.",
    {
        "like": Key(
            _TEXT,
            "Another contract, whose keys apply unless this table has its own. Its `flow`, its lowest and highest "
            "prices and its largest quantities are not copied. It may be an inherited one that the file removes.",
        ),
        "exchange_info": Key(
            _PATH,
            "A [saved `exchangeInfo`](docs/guides/venue.md#a-contract-from-binance) of Binance's futures, which gives "
            "this contract its asset, tick, lot and filters, unless this table has its own keys.",
        ),
        "leverage_bracket": Key(_PATH, "A saved response of `leverageBracket`, which gives it its `brackets`."),
        "tick": Key(_DECIMAL, "The price increment, which never changes.", _REQUIRED),
        "lot": Key(_DECIMAL, "The quantity increment, which never changes.", _REQUIRED),
        "asset": Key(_TEXT, "The declared asset in which all contracts are settled.", '`"USDT"`'),
        "maker_fee": Key(_WHOLE, "The maker's fee, in millionths of the notional.", "initially 200"),
        "taker_fee": Key(_WHOLE, "The taker's fee, in millionths of the notional.", "initially 500"),
        "fee_account": Key(_WHOLE, "The account whose futures wallet collects the fees.", "initially 0"),
        "min_notional": Key(_DECIMAL, 'The smallest order that is not reduce-only, or `""`.', 'initially `"5"`'),
        "funding_hours": Key(_WHOLE, "The hours between two fundings, a divisor of 24.", "initially 8"),
        "funding_rate": Key(
            _DECIMAL,
            "The fraction that longs pay to shorts. Every `apply` and every start returns to this rate.",
            'initially `"0.0001"`',
        ),
        "brackets": Key(
            "list of tables",
            'The brackets by rising notional, such as `{ cap = "50000", max_leverage = 125, maintenance_rate = 4000 }`'
            ". The rate is in millionths.",
            "initially ten, from 125x down",
        ),
        **{
            name: INSTRUMENT.keys[name]
            for name in ("phase", "low_price", "high_price", "max_quantity", "collar", "anonymous", "strict", "flow")
        },
    },
)

SIMULATED_FLOW: Final = KeyTable(
    "`[instruments.SYMBOL.flow]`",
    "A [flow](docs/guides/venue.md#order-flow) is simulated, as by `matchengine market`, unless it has a `file` or "
    "`candles`. Flows use account numbers from 1,000,000,000 up. Simulated traders have these keys:",
    {
        "price": Key(_DECIMAL, "The starting price.", '`"100"`'),
        "volatility": Key(_NUMBER, "The price movement per minute, in percent, up to 10.", "`0.05`"),
        "rate": Key(_WHOLE, "Commands per second, from 1 to 20,000, sent in rounds of at least 10.", "`20`"),
        "size": Key(
            _NUMBER,
            "The notional of the smallest orders, in the quote asset. Market makers quote at least 100 times as much.",
            "`100`",
        ),
        "seed": Key(_WHOLE, "The random seed.", "`1`"),
        "unpredictable": Key(
            _FLAG,
            "Ignore the seed, so that no trader can replay the prices. A past and a test venue still use it.",
            "`false`",
        ),
        "depth": Key(
            _WHOLE,
            "The lots that the third market maker quotes on each side, as an iceberg about 0.06 % from the price. "
            "Users cannot trade at worse prices until they have filled it. Contracts have no icebergs.",
        ),
        "past": Key(_TEXT, 'The length of the initial history, such as `"12h"`, up to `"30d"`.'),
    },
)

RECORDED_FLOW: Final = KeyTable(
    "A flow from a recording",
    "A flow with a `file` has these keys instead:",
    {
        "file": Key(
            _PATH, "A recording that [`matchengine replay`](docs/guides/order-flow.md#order-flow-from-files) can read."
        ),
        "format": Key(_TEXT, '`"csv"`, `"flash"` or `"lobster"`.', '`"csv"`'),
        "speed": Key(_NUMBER, "The playback speed.", "`1`"),
    },
)

CANDLE_FLOW: Final = KeyTable(
    "A flow from candles",
    "A flow with `candles` follows [real history](docs/guides/real-history.md), and has these keys instead:",
    {
        "candles": Key(
            "path or list of paths",
            'The [files of candles](docs/specifications/candle-files.md); a name may be a pattern such as `"*.zip"`.',
        ),
        "past": Key(_TEXT, 'How much of the files becomes the initial history, such as `"2d"`; any length is allowed.'),
        "align": Key(
            _TEXT,
            'The candles\' times are shifted by a multiple of this, such as `"1h"` or `"1d"`.',
            "the file's interval",
        ),
        "seed": Key(_WHOLE, "The random seed of the path inside the candles.", "`1`"),
        "fills": Key(
            _TEXT,
            'A resting order [fills](docs/specifications/candle-files.md#fills-and-the-spread) at a `"touch"` of the '
            'price, or only when the price trades `"through"` it.',
            '`"touch"`; in a backtest `"through"`',
        ),
        "spread": Key(_WHOLE, "The ticks between the best bid and the best ask: 1 or 2.", "`2`; in a backtest `1`"),
        "marks": Key(
            "path or list of paths",
            "A contract's [candles of the mark](docs/specifications/candle-files.md#marks-and-funding).",
            "the mark follows `candles`",
        ),
        "funding": Key("path or list of paths", "A contract's files of funding rates.", "a constant rate"),
    },
)

ACCOUNT: Final = KeyTable(
    "`[accounts.NAME]`",
    "A name is up to 32 letters, digits, `.`, `-` and `_`. The account is "
    "[granted](docs/guides/security.md#through-gateways) to the trader with that name.",
    {
        "number": Key(_WHOLE, "The account number, below 1,000,000,000.", _REQUIRED),
        "count": Key(
            _WHOLE, "Creates this many identical accounts, named `NAME01` and so on, and numbered from `number`."
        ),
        "roster": Key(
            _PATH,
            "A CSV file with [real names](docs/guides/class.md#when-the-class-changes) for the page, the ranking and "
            "`keys.csv`. It needs [columns with names](docs/guides/class.md#the-roster); `account` is optional.",
        ),
        "funds": Key(_TABLE, "The [amounts to deposit](docs/guides/venue.md#funds), by asset."),
        "futures": Key(_DECIMAL, "The amount to deposit into the account's futures wallet."),
        "hedge_mode": Key(
            _FLAG,
            "Whether the account has long and short positions side by side. Every `apply` and every start returns to "
            "[these three settings](docs/guides/venue.md#an-accounts-settings).",
            "initially `false`",
        ),
        "leverage": Key(_WHOLE, "The account's leverage in each contract of the file.", "initially 20"),
        "margin_type": Key(_TEXT, '`"cross"` or `"isolated"`, in each contract of the file.', 'initially `"cross"`'),
        "limits": Key(_TABLE, "The account's limits; see below."),
        "fees": Key(_TABLE, "The account's own fee rates, by symbol; see below."),
        "key": Key(
            _OPTIONS,
            "An [API key](docs/guides/web-gateway.md#keys) for the web gateway. `true` generates an API key and a "
            "secret, unless the key file already has a key for this account and name. For a table, see below.",
            "`false`",
        ),
        "fix": Key(
            _OPTIONS,
            "`true`, or a table of [FIX session settings](docs/guides/fix.md#sessions-in-a-file) other than `account`, "
            "such as `{ recv_window = 5 }`. `sender_comp_id` defaults to the account's name, and the TargetCompID is "
            "`MATCHENGINE`.",
            "`false`",
        ),
    },
)

LIMITS: Final = KeyTable(
    "`[accounts.NAME.limits]`",
    "These [limits](docs/reference/risk.md#account-limits) apply to all instruments together.",
    {name: key for name, key in _LIMITS.items() if key.kind != _DECIMAL},
)

LIMITS_IN_ONE: Final = KeyTable(
    "`[accounts.NAME.limits.SYMBOL]`",
    "These limits apply to one instrument.",
    {name: key for name, key in _LIMITS.items() if key.kind == _DECIMAL},
)

FEES: Final = KeyTable(
    "`[accounts.NAME.fees.SYMBOL]`",
    "These [rates](docs/reference/money.md#an-accounts-own-rates) replace the rates of one instrument or contract. "
    'Deleting a key changes nothing; `""` returns to the instrument\'s rate.',
    {
        "maker_fee": Key(_WHOLE, "The maker's fee, in millionths of the notional; below 0 for a rebate."),
        "taker_fee": Key(_WHOLE, "The taker's fee, in millionths of the notional."),
    },
)

API_KEY: Final = KeyTable(
    "`[accounts.NAME.key]`",
    "Give `api_key` and `secret` to use fixed values, for example in a test, and keep the venue file private.",
    {
        "api_key": Key(_TEXT, "The API key. With a `public_key`, it is generated unless you set it."),
        "secret": Key(_TEXT, "The secret that signs requests."),
        "public_key": Key(_PATH, 'An Ed25519 public key to use instead of a secret, such as `"alice.pem"`.'),
    },
)

OPERATOR: Final = KeyTable(
    "`[operators.NAME]`",
    "An operator's name must differ from all account names. An operator cannot trade, but can use "
    "[the page](docs/guides/page.md#for-an-operator) to halt instruments, fund and block accounts, manage keys, and "
    "bust (undo) trades.",
    {"key": Key(_OPTIONS, "The operator's API key, written like an account's.", "`true`")},
)
