"""Candles that concern no user are written ahead, and users see the same as without that."""

import asyncio
from contextlib import aclosing
from unittest.mock import patch

import pytest
from tests.up.flows import candle_story
from tests.up.flows.test_candle_flow import HOUR, MINUTE, START, Market, generated

from matchengine.up.flows.candle_flow import FollowedCandles
from matchengine.venue.client.exchange import BUY, SELL
from matchengine.venue.server.node_exchange import engine_of

pytestmark = pytest.mark.ci


def small(count):
    """Candles whose trades are single orders."""
    return [(*row[:4], 8) for row in generated(count)]


@pytest.mark.parametrize("seed", [1, 2])
def test_one_advance_shows_the_same_as_many(tmp_path, seed):
    seen = candle_story.play(tmp_path, seed, "one")
    assert any(report[1] == "F" for user in candle_story.USERS for report in seen[f"reports {user}"])
    assert candle_story.play(tmp_path, seed, "many") == seen


def play_turn_by_turn(directory, seed, pace):
    with patch.object(FollowedCandles, "write_ahead", lambda _: False):
        return candle_story.play(directory, seed, pace)


def test_writing_ahead_shows_the_same_as_waiting_for_each_turn(tmp_path):
    assert candle_story.play(tmp_path, 4, "one") == play_turn_by_turn(tmp_path, 4, "one")


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("pace", "play_again", "other_pace"),
    [("one", candle_story.play, "many"), ("one", play_turn_by_turn, "one"), ("uneven", play_turn_by_turn, "uneven")],
)
def test_both_hold_with_fresh_seeds(tmp_path, search, pace, play_again, other_pace):
    for seed in search(seconds=60, at_least=3):
        assert candle_story.play(tmp_path, seed, pace) == play_again(tmp_path, seed, other_pace)


async def test_orders_beside_the_candles_cost_no_book_and_one_entry_for_each_candle(tmp_path):
    market = Market(tmp_path, small(61))
    async with market.open() as venue:
        await market.alice.new_order("BTCUSD", BUY, "1", "80", cl_ord_id="below")
        await market.alice.market_order("BTCUSD", BUY, "1", stop_price="120", cl_ord_id="above")
        entries, (_, orders, _) = venue.node.applied, engine_of(venue.node).totals()
        await venue.advance_to(START + HOUR - 1)
        assert 60 <= venue.node.applied - entries < 80
        # Two for each of the four prices; a book has ten more.
        assert engine_of(venue.node).totals()[1] - orders < 60 * 10
        assert await market.candles() == {at: market.rows[at] for at in range(60)}


async def test_a_follower_of_the_book_gets_a_book_for_each_candle(tmp_path):
    market = Market(tmp_path, small(21))
    async with market.open() as venue, aclosing(aiter(market.reader.follow("BTCUSD"))) as books:
        await anext(books)
        _, orders, _ = engine_of(venue.node).totals()
        await venue.advance_to(START + 20 * MINUTE - 1)
        assert engine_of(venue.node).totals()[1] - orders >= 20 * 16


async def test_requests_during_an_advance_find_a_book(tmp_path):
    market = Market(tmp_path, small(2000))
    async with market.open() as venue:
        advancing = asyncio.create_task(venue.advance_to(START + 2000 * MINUTE))
        sent = 0
        while not advancing.done():
            sent += 1
            book, reports = await asyncio.gather(
                market.reader.depth("BTCUSD"),
                market.alice.market_order("BTCUSD", (BUY, SELL)[sent % 2], "0.1", cl_ord_id=sent),
            )
            assert book.bids
            assert book.asks
            assert [report.ord_status for report in reports if report.account == 1][-1] == "2"
        await advancing
    assert sent > 1


async def test_a_read_during_an_advance_has_all_that_the_clock_has_passed(tmp_path):
    market = Market(tmp_path, small(2000))
    async with market.open() as venue:
        advancing = asyncio.create_task(venue.advance_to(START + 2000 * MINUTE))
        reads = 0
        while not advancing.done():
            await asyncio.sleep(0)
            await venue.node.read_index()
            reads += 1
            ended = (venue.clock.now_ns() - START) // MINUTE
            engine = engine_of(venue.node)
            assert all(engine.depth(1, 1))
            # A small candle has at least three trades.
            assert engine.totals()[2] >= 3 * ended
        await advancing
    assert reads > 1


async def test_a_cancelled_advance_leaves_all_candles_until_then_and_a_book(tmp_path):
    market = Market(tmp_path, small(900))
    async with market.open() as venue:
        advancing = asyncio.create_task(venue.advance_to(START + 900 * MINUTE))
        while venue.clock.now_ns() == START:  # noqa: ASYNC110
            await asyncio.sleep(0)
        advancing.cancel()
        await asyncio.wait([advancing])
        ended = (venue.clock.now_ns() - START) // MINUTE
        assert 0 < ended < 899
        found = await market.candles()
        assert [found[at] for at in range(ended)] == market.rows[:ended]
        assert (await market.reader.depth("BTCUSD")).asks
        await venue.advance_to(START + 900 * MINUTE)
        assert await market.candles() == market.expected(0)


async def test_the_flow_gets_funds_for_volumes_far_above_the_first_ones(tmp_path):
    rows = [(*row[:4], 100 if at else 1) for at, row in enumerate(generated(300))]
    market = Market(tmp_path, rows)
    async with market.open() as venue:
        entries = venue.node.applied
        await venue.advance_to(START + 300 * MINUTE - 1)
        assert await market.candles() == market.expected(0)
        assert venue.node.applied - entries < 330
    assert market.said == []
