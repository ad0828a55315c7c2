"""A request about all markets is one read, makes only the rows that have changed, and lacks no change."""

import json
from collections import Counter
from contextlib import contextmanager
from itertools import count
from unittest.mock import AsyncMock

import pytest
from running_gateway import WebCaller

from aged_venues import aged_venue
from matchengine import BUY, SELL
from matchengine.gateways.web.market import market_answers, market_table
from matchengine.gateways.web.spot import filters
from matchengine.testing import Venue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange_reads import ExchangeReads
from matchengine.venue.client.gateway_reader import GatewayReader
from matchengine.venue.server import market_rows, market_windows
from matchengine.venue.server.market_data import MarketDataService
from signed_requests import Request

PAIRS = [f"C{number}USDT" for number in range(6)]
CONTRACTS = ["AUSDT-PERP", "BUSDT-PERP"]
FILE = """
venue.clock_start = "2030-01-07T12:00:00Z"
venue.clock_speed = 0
venue.test = true
assets.USDT.decimals = 8
accounts.alice = { number = 1, key = true, funds.USDT = "1000000" }
accounts.bob = { number = 2, funds.USDT = "1000000" }
"""
TICKERS = [
    f"{product}/ticker/{name}" for product in ("/api/v3", "/fapi/v1") for name in ("24hr", "price", "bookTicker")
]
ALL = [
    *TICKERS,
    "/api/v3/ticker/24hr?type=MINI",
    "/api/v3/ticker/price?symbolStatus=TRADING",
    "/api/v3/exchangeInfo",
    "/fapi/v1/exchangeInfo",
    "/fapi/v1/premiumIndex",
    "/markets",
]


class Site:
    """A venue with pairs and contracts.  Its changes do not go through the gateway."""

    def __init__(self, venue, pairs=PAIRS):
        self.venue = venue
        self.client = client = venue.client("alice")
        self.get = WebCaller(venue.directory, venue.url.removeprefix("http://")).get
        self._ids = count(1)
        for symbol in pairs:
            client.add_instrument(symbol, "0.01", "0.001")
        for symbol in CONTRACTS:
            client.list_contract(symbol, "0.1", "0.001", asset="USDT", fund_account=90)
            client.set_mark(symbol, "100")
        for name in ("alice", "bob"):
            venue.client(name).futures_transfer("100000")

    def order(self, symbol, side, price, quantity="1", account=1):
        reports = self.client.new_order(symbol, side, quantity, price, cl_ord_id=next(self._ids), account=account)
        assert not reports[0].reason
        return reports

    def trade(self, symbol, price, quantity="1"):
        self.order(symbol, SELL, price, quantity, account=2)
        return max(report.trade_id for report in self.order(symbol, BUY, price, quantity))


@pytest.fixture
def site():
    with Venue(FILE) as venue:
        yield Site(venue)


@pytest.fixture
def older_nodes(monkeypatch):
    """In its block, the node does not know the query, as those of 0.11.0.  So the gateway reads each market."""
    is_older = []
    has_field = pb.InstrumentsRequest.HasField
    monkeypatch.setattr(pb.InstrumentsRequest, "HasField", lambda it, name: has_field(it, name) and not is_older)

    @contextmanager
    def block():
        is_older.append(True)
        yield
        is_older.clear()

    return block


@pytest.fixture
def reads(monkeypatch):
    """The number of the clients' reads, by the kind of response.  The gateway's probes are left out."""
    found = Counter()

    def counted(read):
        async def counting(*arguments, **options):
            response = await read(*arguments, **options)
            if not isinstance(response, pb.AssetsResponse):
                found[type(response).__name__] += 1
            return response

        return counting

    for name in ("read", "read_remembered"):
        monkeypatch.setattr(ExchangeReads, name, counted(getattr(ExchangeReads, name)))
    return found


def changes(site):
    """Yields after each kind of change that a row shows."""
    client, venue, (a, b, c, d, e, f), (x, y) = site.client, site.venue, PAIRS, CONTRACTS
    yield "nothing"
    for symbol, price in ((a, "100"), (a, "103"), (b, "7"), (c, "50.05"), (x, "101"), (e, "3")):
        site.trade(symbol, price, "1.5")
    yield "first trades"
    site.order(a, BUY, "90")
    site.order(x, SELL, "104")
    yield "quotes"
    venue.advance(hours=13)
    client.bust(site.trade(a, "95", "2"))
    yield "a busted trade on the next day"
    client.set_rules(b, min_amount="1", price_steps="0:0.01 10:0.05", positions=True)
    yield "rules"
    site.trade(b, "12")
    yield "a price with another tick"
    client.set_rules(d, phase=pb.PHASE_OPENING_AUCTION)
    yield "a phase"
    site.order(d, BUY, "10")
    site.order(d, SELL, "9", account=2)
    yield "a crossed book"
    client.set_rules(d, phase=pb.PHASE_CONTINUOUS)
    client.change_instrument(c, "0.1")
    yield "an auction, and another tick size"
    site.trade(c, "51")
    yield "a trade of the changed instrument"
    client.add_asset("F", 8)
    client.set_assets(f, "F", "USDT")
    yield "assets"
    client.set_assets(f, "F", "USDT", max_fee=500)
    client.set_mark(x, "102")
    client.set_funding_rate(y, "0.001")
    yield "a fee, a mark and a funding rate"
    client.list_contract(y, "0.1", "0.001", asset="USDT", fund_account=90, min_notional="7")
    client.delist_instrument(e)
    yield "terms and a delisting"
    client.add_instrument(e, "1", "1")
    yield "the same symbol again"
    venue.advance(hours=12)
    yield "trades that have left the window"
    venue.advance(hours=13)
    yield "a day without trades"


@pytest.mark.ci
def test_each_change_is_in_the_next_answer_as_reads_of_single_markets_have_it(site, older_nodes, monkeypatch):
    monkeypatch.setattr(market_rows, "_MARKETS_PER_TURN", 2)
    monkeypatch.setattr(market_table, "MAX_MARKETS", 5)
    before = None
    for change in changes(site):
        found = {path: site.get(path) for path in ALL}
        assert found != before, change
        before = found
        with older_nodes():
            assert {path: site.get(path) for path in ALL} == found, change
        for path in TICKERS:
            assert [site.get(f"{path}?symbol={row['symbol']}") for row in found[path]] == found[path], change
        some = found[TICKERS[0]][2::-1]
        names = json.dumps([row["symbol"] for row in some], separators=(",", ":"))
        assert site.get(f"{TICKERS[0]}?symbols={names}") == some


def test_a_request_about_all_markets_is_one_read(site, reads):
    for symbol in PAIRS + CONTRACTS:
        site.trade(symbol, "100")
    for path in TICKERS[1::3]:
        site.get(path)  # each product learns the symbols
    for path in ALL:
        reads.clear()
        assert "code" not in site.get(path)
        assert reads == {"InstrumentsResponse": 1}, path


def test_only_the_rows_of_a_changed_market_are_made_again(site, monkeypatch):
    def get_all():
        return [site.get(path) for path in (TICKERS[0], "/api/v3/exchangeInfo")]

    for symbol in PAIRS:
        site.trade(symbol, "100")
    get_all()
    made = Counter()
    for module, name in (
        (market_rows, "status_of"),
        (market_rows, "add_levels"),
        (market_windows, "add_latest"),
        (market_answers, "day_fields"),
        (filters, "of_market"),
        (MarketDataService, "_add_instruments"),
    ):
        function = getattr(module, name)
        monkeypatch.setattr(module, name, lambda *values, it=function: made.update([it.__name__]) or it(*values))
    get_all()
    assert not made
    site.trade(PAIRS[0], "101")
    get_all()
    assert made == dict.fromkeys(("status_of", "add_levels", "add_latest", "day_fields", "of_market"), 1)


def test_each_market_adds_to_the_weight_even_if_it_was_listed_just_now(site):
    def used_after(path):
        return int(Request("GET", path).send(site.venue.url).headers["X-MBX-USED-WEIGHT-1M"])

    first = used_after(TICKERS[1])
    site.client.add_instrument("NEW", "1", "1")
    second = used_after(TICKERS[1])
    assert (first, second - first) == (1 + len(PAIRS), 2 + len(PAIRS))


@pytest.mark.ci
def test_a_window_begins_where_the_journal_does(tmp_path):
    def trade(venue):
        Site(venue).trade(PAIRS[0], "100")

    with aged_venue(tmp_path, FILE, before=trade) as venue:
        site = Site(venue, pairs=())
        site.trade(PAIRS[0], "101")
        rows = site.get(TICKERS[0])
        assert rows == [site.get(f"{TICKERS[0]}?symbol={symbol}") for symbol in PAIRS]
        assert (rows[0]["count"], rows[0]["openTime"] > rows[1]["openTime"]) == (1, True)


def test_the_fundings_of_all_contracts_are_those_of_each(site, reads, monkeypatch):
    for symbol in CONTRACTS:
        site.trade(symbol, "100")
    site.venue.advance(hours=33)
    start_ms = site.get("/fapi/v1/fundingRate")[2]["fundingTime"]
    periods = ("", f"startTime={start_ms}", f"endTime={start_ms}", f"startTime={start_ms + 1}&endTime={10**14 - 1}")
    paths = [f"/fapi/v1/fundingRate?limit={limit}&{period}".rstrip("&") for limit in (1, 3, 100) for period in periods]
    reads.clear()
    found = [*map(site.get, paths)]
    assert reads["ContractsResponse"] == len(paths)
    assert [*map(len, found)] == [1, 1, 1, 1, 3, 3, 3, 3, 8, 6, 4, 4]
    monkeypatch.setattr(GatewayReader, "past_fundings", AsyncMock(return_value=None))
    assert [*map(site.get, paths)] == found


def test_a_ranking_reads_no_market_by_itself_and_has_each_change_of_a_median(reads):
    with Venue(FILE, 'venue.ranking = "1-2"') as venue:
        site = Site(venue)

        def mark():
            venue.advance(seconds=1)
            reads.clear()
            found = site.get("/ranking")["marks"][PAIRS[0]]
            assert "InstrumentStatusResponse" not in reads
            return found

        site.client.set_rules(PAIRS[0], positions=True)
        site.trade(PAIRS[0], "100")
        assert mark() == "100.00"
        largest = site.trade(PAIRS[0], "110", "5")
        assert mark() == "110.00"
        site.client.bust(largest)
        assert mark() == "100.00"
