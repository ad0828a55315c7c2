"""Simulated traders on an exchange of their own: their prices, their limits, and what they do with strangers."""

import asyncio
import math
import statistics
from functools import partial
from itertools import pairwise

import pytest

from matchengine.errors import UnknownOutcomeError
from matchengine.exchange.codec import CommandRecord, pack_batch, unpack_answer
from matchengine.exchange.layout import BATCH_HEADER, COMMAND, INSTRUMENT, KIND_INSTRUMENT, VERSION
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import CommandType, OrdType, Side, TimeInForce
from matchengine.up.traders import market
from matchengine.up.traders.agents import AGENTS, Agents, MarketSettings
from matchengine.v1 import exchange_pb2 as pb

SETTINGS = MarketSettings(seed=1, volatility=0.002, rate=100, account=1001)
PRICE = 10_000
SWEEP = pack_batch(
    COMMAND.pack(CommandType.NEW, Side.BUY, OrdType.MARKET | TimeInForce.IOC << 4, 0, 1, 7, 0, 1, 0, 0, 10**9)
)


def exchange():
    engine = MatchingEngine()
    engine.execute(BATCH_HEADER.pack(VERSION, KIND_INSTRUMENT, 0, 1) + INSTRUMENT.pack(2, 0, 4, 0, 1, 1) + b"ACME", 0)
    return engine


def prices(settings, turns, stranger=None):
    """The last price after each turn, and the agents."""
    engine, agents, found = exchange(), Agents(settings, 1, PRICE), []
    for _ in range(turns):
        agents.take(engine.execute(agents.turn(), 0))
        found.append(agents.last)
        if stranger is not None:
            engine.execute(stranger, 0)
    agents.take(engine.execute(agents.leave(), 0))
    assert engine.depth(1, 10) == ([], [])
    return found, agents


def test_a_seed_makes_the_same_prices_again_and_another_seed_others():
    first, _ = prices(SETTINGS, 300)
    again, agents = prices(SETTINGS, 300)
    assert first == again
    assert len(set(first)) > 10
    assert agents.trades > 100
    other, _ = prices(MarketSettings(seed=2, volatility=0.002, rate=100, account=1001), 300)
    assert other != first


@pytest.mark.parametrize("volatility", [0.001, 0.01])
@pytest.mark.ci
def test_the_price_moves_as_much_as_was_asked_for(volatility):
    """Turns of a second, and enough minutes for an estimate."""
    found, _ = prices(MarketSettings(seed=3, volatility=volatility, rate=10, account=1), 60 * 80)
    minutes = found[::60]
    moves = [math.log(later / earlier) for earlier, later in pairwise(minutes)]
    assert statistics.pstdev(moves) == pytest.approx(volatility, rel=0.25)


def test_what_the_agents_win_others_lose():
    _, agents = prices(SETTINGS, 500)
    assert sum(agent.position for agent in agents.all) == sum(agent.cash for agent in agents.all) == 0
    assert len({agent.account for agent in agents.all}) == AGENTS
    assert {agent.account for agent in agents.all} == set(range(1001, 1001 + AGENTS))
    assert sum(bool(agent.position) for agent in agents.all) > 2


def test_orders_are_bounded_and_come_at_the_rate():
    settings = MarketSettings(seed=1, volatility=0.002, rate=5_000, account=1)
    assert settings.commands / settings.turn_s == 5_000
    engine, agents = exchange(), Agents(settings, 1, PRICE)
    agents.take(engine.execute(agents.turn(), 0))
    for _ in range(100):
        batch = agents.turn()
        assert BATCH_HEADER.unpack_from(batch)[3] == settings.commands
        agents.take(engine.execute(batch, 0))
        orders = sum(level[2] for side in engine.depth(1, 1000) for level in side)
        assert orders <= 21 * settings.commands


def test_the_makers_quote_again_when_a_stranger_has_taken_everything():
    _, agents = prices(SETTINGS, 300, SWEEP)
    assert agents.trades > 100
    assert abs(agents.last / PRICE - 1) < 0.1


def test_the_makers_notice_a_stranger_although_their_prices_stay():
    still = MarketSettings(seed=1, volatility=0, rate=100, account=1001)
    engine, agents = exchange(), Agents(still, 1, PRICE)
    agents.take(engine.execute(agents.turn(), 0))
    engine.execute(SWEEP, 0)
    for _ in range(40):
        agents.take(engine.execute(agents.turn(), 0))
    assert sum(level[1] for level in engine.depth(1, 100)[1] if level[0] < PRICE + 10) > 400


def order(number, side, price, lots):
    """A stranger's order, which stays in the book."""
    terms = {"ord_type": OrdType.LIMIT, "time_in_force": TimeInForce.GTC, "price": price, "quantity": lots}
    return pack_batch(
        CommandRecord(CommandType.NEW, side=side, instrument=1, account=7, cl_ord_id=number, **terms).pack()
    )


def worst_loss(answer, value):
    """The most that the agents have paid above the value, or taken below it, in a trade with the stranger."""
    fills = [each for each in unpack_answer(answer) if each.last_qty and each.account == 7]
    return max(((each.last_px / value - 1) * (-1 if each.side == Side.BUY else 1) for each in fills), default=0)


@pytest.mark.parametrize(
    ("side", "other", "far"), [(Side.SELL, Side.BUY, 100 * PRICE), (Side.BUY, Side.SELL, PRICE // 100)]
)
def test_the_agents_do_not_take_a_far_price_that_is_alone_in_the_book(side, other, far):
    engine, agents = exchange(), Agents(MarketSettings(seed=1, volatility=0, rate=20, account=1001), 1, PRICE)
    engine.execute(order(1, side, far, 10**6), 0)
    for turn in range(100):
        answer = engine.execute(agents.turn(), 0)
        agents.take(answer)
        assert worst_loss(answer, PRICE) < 0.003
        engine.execute(order(2 + turn, other, (far + PRICE) // 2, 10**6), 0)
        cancel = CommandRecord(CommandType.CANCEL, account=7, orig_cl_ord_id=2 + turn)
        engine.execute(pack_batch(cancel.pack()), 0)


@pytest.mark.parametrize(("volatility", "gift"), [(0, 100 * PRICE), (0.1, 0)])
def test_no_bid_of_the_agents_stays_far_above_their_value(volatility, gift):
    """Neither after one lot was sold at a high price, nor when the value falls fast."""
    engine, agents = exchange(), Agents(MarketSettings(seed=1, volatility=volatility, rate=20, account=1001), 1, PRICE)
    for _ in range(200):
        agents.take(engine.execute(agents.turn(), 0))
        assert all(price < 1.003 * agents.value for price, *_ in engine.depth(1, 1)[0])
        engine.execute(SWEEP, 0)  # so that no maker trades with such a bid
        if gift:  # as if the last trade of the turn had been with such a bid
            other = exchange()
            other.execute(order(1, Side.BUY, gift, 1), 0)
            agents.take(other.execute(order(2, Side.SELL, gift, 1), 0))


def test_a_jump_leaves_no_trade_in_the_gap():
    engine, agents = exchange(), Agents(SETTINGS, 1, PRICE)
    for turn in range(20):
        answer = engine.execute(agents.turn(jump=0.8 if turn == 10 else 1), 0)
        traded = [each.last_px for each in unpack_answer(answer) if each.last_qty]
        agents.take(answer)
        assert traded == pytest.approx([PRICE * (0.8 if turn >= 10 else 1)] * len(traded), rel=0.01)
    assert agents.last == pytest.approx(0.8 * PRICE, rel=0.01)


def test_refused_orders_are_counted():
    agents = Agents(SETTINGS, 2, PRICE)
    agents.take(exchange().execute(agents.turn(), 0))
    assert agents.rejected.keys() == {"UNKNOWN_INSTRUMENT"}
    assert agents.rejected.total() > SETTINGS.commands


class ForgetfulClient:
    """Executes everything, and loses the second answer."""

    def __init__(self, engine):
        self.engine = engine
        self.calls = 0

    async def apply(self, batch):
        self.calls += 1
        answer = self.engine.execute(batch, 0)
        if self.calls == 2:
            raise UnknownOutcomeError("no answer")
        return pb.SubmitResponse(packed=answer)


async def test_the_makers_quote_again_when_an_answer_was_lost():
    engine, agents, told = exchange(), Agents(SETTINGS, 1, PRICE), []
    await market.trade(
        ForgetfulClient(engine), agents, 4, told.append, partial(market.fund, None, None, pb.Instrument())
    )
    assert told == ["the traders wait: no answer"]
    assert agents.rejected == {}


class InterruptedClient:
    """A client and a reader in one, for an exchange in this process; the third call, a turn, is interrupted."""

    def __init__(self, engine):
        self.engine = engine
        self.calls = 0

    async def __aenter__(self):
        return self

    async def __aexit__(self, *error):
        pass

    async def instruments(self, **_filters):
        known = pb.Instrument(instrument=1, symbol="ACME", tick_size="0.01", lot_size="1")
        return pb.InstrumentsResponse(instruments=[known])

    async def apply(self, batch):
        self.calls += 1
        answer = self.engine.execute(batch, 0)
        if self.calls == 3:
            raise asyncio.CancelledError
        return pb.SubmitResponse(packed=answer)


async def test_traders_that_are_interrupted_leave_no_orders(monkeypatch):
    engine = exchange()
    client = InterruptedClient(engine)
    for name in ("ExchangeClient", "ExchangeReader"):
        monkeypatch.setattr(market, name, lambda *_, **_options: client)
    with pytest.raises(asyncio.CancelledError):
        await market.run_market("", "ACME", "100", SETTINGS, 60, print)
    assert engine.depth(1, 10) == ([], [])


def test_notionals_of_small_lots_have_no_exponent():
    instrument = pb.Instrument(instrument=1, symbol="BTC", tick_size="0.00000001", lot_size="0.00000001")
    result = market._result(Agents(SETTINGS, 1, 5), instrument, 1, 1)
    assert (result.volume, result.first) == ("0.00000000", "0.00000005")
    assert {(agent.position, agent.result) for agent in result.agents} == {("0.00000000", "0.0000000000000000")}
