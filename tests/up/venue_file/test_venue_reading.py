"""A venue file is read as people save it, and its mistakes are named with line, key, value and remedy."""

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from msgspec.structs import fields, replace

from matchengine.errors import InputError
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.gateways.web.server.strict import MarketFilters
from matchengine.up.venue_file.model import RecordedFlow
from matchengine.up.venue_file.reading import read_venue

HEAD = """\
[assets]
USD = { decimals = 2 }
ACME = { decimals = 0 }
[instruments.ACME]
base = "ACME"
quote = "USD"
"""
ALICE = "[accounts.alice]\nnumber = 1\n"
DAY = '[calendars.DAY]\nphases = [\n  "09:00 continuous", # [a]\n  "17:00 closed",\n]\n'

#: What follows HEAD, and the error behind "line ".
MISTAKES = [
    ("takerfee = 5", "7: instruments.ACME.takerfee: there is no such key; did you mean taker_fee?"),
    ("[acounts.a]\nnumber = 1", "7: acounts: there is no such key; did you mean accounts?"),
    ("tick = 0.01", "7: instruments.ACME.tick: 0.01 is a float, which is not exact; write it in quotes"),
    ('lot = "1,5"', "7: instruments.ACME.lot: '1,5' is not a decimal number"),
    ('\ntick = "0.001"', "8: instruments.ACME.tick: tick times lot is 0.001 USD, but USD has 2 decimals; give USD 3"),
    ('lot = "0.5"', "7: instruments.ACME.lot: a lot is 0.5 ACME, but ACME has 0 decimals"),
    ('band = "0.005"', "7: instruments.ACME.band: '0.005' breaks the rule PRICE_TOO_PRECISE; the tick is 0.01"),
    ("taker_fee = 0.1", "7: instruments.ACME.taker_fee: 0.1 is not a whole number of millionths (1000 is 0.1 %)"),
    ("taker_fee = 5\nmax_fee = 4", "7: instruments.ACME.taker_fee: 5 millionths are above the max_fee of 4"),
    ('maker_fee = -5\nfee_mode = "received"', "7: instruments.ACME.maker_fee: 5 needs an instrument with assets whose"),
    ('pro_rata = "yes"', '7: instruments.ACME.pro_rata: "yes" is not true or false'),
    ('phase = "open"', '7: instruments.ACME.phase: "open" is not one of "continuous", '),
    ('closed_at = "5pm"', "7: instruments.ACME.closed_at: '5pm' is not a time such as 09:30"),
    ("closes_at = 17:00:00", "7: instruments.ACME.closes_at: '17:00:00' is not a date such as 2030-03-01"),
    ("closes_at = 1970-01-01", "7: instruments.ACME.closes_at: '1970-01-01' is not in the years 1974 to 2261"),
    ("low_price = 9\nhigh_price = 8", "7: instruments.ACME.low_price: 9 is above the high_price of 8.00"),
    ('price_steps = "0:0.05"\nprice_digits = 3', "8: instruments.ACME.price_digits: 3 takes the place of price_steps"),
    (
        'calendar = "day"\n' + DAY,
        '7: instruments.ACME.calendar: "day" is not declared in [calendars]; did you mean DAY?',
    ),
    ('calendar = "DAY"\nclosed_at = "17:00"\n' + DAY, '8: instruments.ACME.closed_at: "17:00" is a daily time'),
    (DAY + 'time_zone = ""', "12: calendars.DAY.time_zone: '' is not a time zone of the IANA database"),
    (DAY + "holidays = [\n  5,\n]", "12: calendars.DAY.holidays: '5' is not a date"),
    ('[instruments.B]\nbase = "B"\nquote = "USD"', '8: instruments.B.base: "B" is not declared in [assets]; add it'),
    ('[instruments.B]\nbase = "ACME"', "7: instruments.B.quote: is missing"),
    ('[instruments.B]\nbase = "USD"\nquote = "USD"', "9: instruments.B.quote: USD is the base as well"),
    ("[instruments.B]\npositions = false\ntaker_fee = 1", "9: instruments.B.taker_fee: 1 is charged only with base"),
    (
        "positions = false\n[accounts.a]\nnumber = 1\nlimits.ACME.max_position = 5",
        "10: accounts.a.limits.ACME.max_position: 5 needs positions",
    ),
    (
        '[instruments."A B"]',
        "7: instruments.A B: symbol: 'A B' is not 1 to 32 printable ASCII characters without spaces",
    ),
    ('flow.past = "3 days"', "7: instruments.ACME.flow.past: '3 days' is not a number with one of s, m, h, d"),
    ("flow = { volatility = nan }", "7: instruments.ACME.flow.volatility: nan is not a number from 0 to 10"),
    ("[[accounts]]\nnumber = 1", "7: accounts: this is not a table"),
    ("[accounts.alice]\nkey = true", "7: accounts.alice.number: is missing; add a whole number"),
    ('[accounts."Zoë"]\nnumber = 1', "7: accounts.Zoë: name: 'Zoë' cannot stand in a certificate; it has 1 to 32"),
    (ALICE + "[accounts.s]\ncount = 3\nnumber = 0", "11: accounts.s.number: account 1 already belongs to alice"),
    (ALICE + "count = 2\n[accounts.alice02]\nnumber = 9", "10: accounts.alice02: alice02 is the name of account 2"),
    (ALICE + "count = 1001", "9: accounts.alice.count: 1001 is not a whole number from 1 to 1000"),
    (ALICE + "[accounts.s]\nnumber = 2\ncount = 1000", "11: accounts.s.count: a file has at most 1000 accounts"),
    (ALICE + "funds.usd = 5", '9: accounts.alice.funds.usd: "usd" is not declared in [assets]; did you mean USD?'),
    (ALICE + 'funds = { USD = "0.001" }', "9: accounts.alice.funds.USD: '0.001' has more than the 2 decimals of USD"),
    (ALICE + "limits.max_position = 5", "9: accounts.alice.limits.max_position: this holds for one instrument"),
    (ALICE + 'limits.ACME.max_position = "0.5"', "9: accounts.alice.limits.ACME.max_position: '0.5' breaks the rule"),
    (ALICE + 'key = "hush"', "9: accounts.alice.key: this is not true, false or a table"),
    (ALICE + 'key.secret = "hush"', "9: accounts.alice.key.api_key: is missing"),
    (ALICE + 'key.public_key = "venue.toml"', "9: accounts.alice.key.public_key: this is not an Ed25519 public key"),
    (
        ALICE + 'count = 2\nkey = { api_key = "a", secret = "hush" }',
        "10: accounts.alice.key.api_key: this is the key of account 1 already",
    ),
    (
        ALICE + 'count = 2\nfix.sender_comp_id = "A"',
        "10: accounts.alice.fix.sender_comp_id: A already belongs to account 1",
    ),
    (ALICE + 'fix.password = "hush\\n"', "9: accounts.alice.fix.password: is not a text in quotes"),
    (ALICE + 'fix.self_trade = "no"', "9: accounts.alice.fix.self_trade: 'no' is not one of allowed, "),
    (ALICE + 'fix.start_time = "08:00"', "9: accounts.alice.fix: end_time is missing; start_time needs it"),
    ('[venue]\nweb = "8080"', "8: venue.web: '8080' is not of the form host:port"),
    (
        '[venue]\nweb = "0.0.0.0:80"',
        '8: venue.web: "0.0.0.0:80" can be reached from other machines, without encryption; add https = true',
    ),
    ('[venue]\nranking = "9-1"', "8: venue.ranking: '9-1' is not 1 to 1000 accounts, written as 1-30"),
    ('[venue]\nranking = "1-2000"', "8: venue.ranking: '1-2000' is not 1 to 1000 accounts"),
    ('[venue]\nranking_asset = "USD"', '8: venue.ranking_asset: "USD" needs a ranking; add one'),
    ("[instruments.AMCE.flow]\nprice = 5", "7: instruments.AMCE: has nothing but a flow; correct the symbol"),
    (ALICE + "[operators.alice]", "9: operators.alice: alice is the name of account 1 already"),
]


@pytest.fixture
def path(tmp_path):
    return tmp_path / "venue.toml"


def mistake_in(path, text):
    path.write_text(text)
    with pytest.raises(InputError) as raised:
        read_venue(path)
    return str(raised.value).removeprefix(f"{path}: ")


def test_a_mistake_is_named_with_its_line_and_without_secrets(path):
    for text, error in MISTAKES:
        said = mistake_in(path, HEAD + text)
        assert said.startswith(f"line {error}") and "hush" not in said, said


def test_the_tick_is_no_remedy_for_a_duration(path):
    assert "tick" not in mistake_in(path, HEAD + 'flow.past = "3 days"')


def test_what_only_looks_like_a_key_does_not_move_the_line(path):
    text = '[venue]\ndirectory = """\n[assets.A]\ndecimals = 1\n"""\n# decimals = 2\n["assets" . A]\n decimals = 19'
    assert mistake_in(path, text).startswith("line 8: assets.A.decimals: 19 is not")


def test_files_that_are_no_venue(path):
    assert mistake_in(path, "# nothing").startswith("declares nothing")
    assert "line 8" in mistake_in(path, HEAD + "lot = 1\nlot = 2\n")
    assert "(at line 7, column 7); that is LEFT DOUBLE QUOTATION MARK" in mistake_in(path, HEAD + "lot = “1”")
    assert mistake_in(path, "[accounts.Zoë]").endswith("E WITH DIAERESIS, and only ASCII can stand there")
    for deep in ("a." * 900 + "b = 1", "[" + "a." * 900 + "b]", "a = " + "[" * 200 + "]" * 200):
        assert mistake_in(path, deep) == "its keys, tables and lists are nested more than 32 deep"
    for deeper in ("a." * 5000 + "b = 1", "[" + "a." * 20_000 + "b]"):
        assert mistake_in(path, deeper)
    assert mistake_in(path, "#" * 1_000_001).startswith("has more than 1,000,000 characters")
    assets = "".join(f"assets.A{n}.decimals = 0\naccounts.s.funds.A{n} = 1\n" for n in range(5))
    assert "at most 4000 amounts" in mistake_in(path, assets + "accounts.s.number = 1\naccounts.s.count = 820")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_from_windows_is_the_same(path, encoding):
    path.write_text(HEAD + DAY + ALICE)
    plain = read_venue(path)
    path.write_text(HEAD + DAY + ALICE, encoding=encoding, newline="\r\n")
    assert read_venue(path) == plain


def test_a_count_makes_accounts_keys_and_sessions_whose_names_stay_when_it_grows(path):
    path.write_text(HEAD + "[accounts.s]\nnumber = 11\ncount = 100\nkey = true\nfix = true\nfunds.USD = 5")
    venue = read_venue(path)
    assert [(each.name, each.number) for each in venue.accounts[::99]] == [("s01", 11), ("s100", 110)]
    assert venue.accounts[99] == replace(venue.accounts[0], name="s100", number=110)
    assert (venue.keys[1], venue.sessions["s02"].account) == (ApiKey("", account=12, trader="s02"), 12)


def test_paths_count_from_the_file(path):
    pem = Ed25519PrivateKey.generate().public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    path.with_name("a.pem").write_bytes(pem)
    path.with_name("day.csv").touch()
    path.write_text(HEAD + 'flow.file = "day.csv"\n[operators.a]\nkey = { api_key = "k", public_key = "a.pem" }')
    venue = read_venue(path)
    assert venue.instruments[0].flow == RecordedFlow(path.with_name("day.csv"), "csv", 1)
    assert venue.keys == (ApiKey("k", public_key=pem.decode(), operator="a"),)
    assert venue.up.directory == path.with_name("venue-data")


@pytest.mark.parametrize("field", fields(MarketFilters), ids=lambda field: field.name)
def test_each_filter_has_a_key(field):
    value = "1" if field.type is str else 11
    strict = read_venue("venue.toml", f"venue.strict.{field.name} = {value!r}").up.strict
    assert strict.filters == MarketFilters(**{field.name: value})


def test_an_instrument_changes_the_filters_of_a_strict_venue():
    text = 'venue.strict = { max_num_orders = 9, orders_per_day = 0 }\ninstruments.A.strict.multiplier_up = "1.5"'
    strict = read_venue("venue.toml", text).up.strict
    found = [(each.max_num_orders, each.ask_multiplier_up) for each in map(strict.filters_of, "AB")]
    assert (found, strict.orders_per_10s, strict.orders_per_day) == ([(9, "1.5"), (9, "5")], 100, 0)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("instruments.A.strict.max_num_orders = 1", "instruments.A.strict: has no effect; add strict = true"),
        ("venue.strict.max_orders = 1", "did you mean max_num_orders"),
        ('venue.strict.multiplier_up = "0.9"', '"0.9" is below 1'),
        ('venue.strict.market_max_quantity = "1e3"', "is not a decimal number above 0"),
        ("venue.strict.min_trailing_delta = 3000", "is above max_trailing_delta 2000"),
    ],
)
def test_a_mistake_in_the_strict_rules_is_named(text, words):
    with pytest.raises(InputError, match=words):
        read_venue("venue.toml", text)
