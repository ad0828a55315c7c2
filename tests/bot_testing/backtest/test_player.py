"""What a launcher learns from the backtest does not depend on the speed of the child that trades."""

import asyncio
import socket
import threading
from types import SimpleNamespace

import pytest

from matchengine.bot_testing.backtest.inside.link import ADVANCE, CHILDREN, REQUEST, RESPONSE, TRADING, WORKING
from matchengine.bot_testing.backtest.player import Player

LAUNCHER = 1
TRADER = 2
END_MS = 3_600_000


@pytest.fixture
def played():
    """A player whose venue does nothing, and the links of a launcher and a trader."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    venue = SimpleNamespace(
        run=lambda coroutine: asyncio.run_coroutine_threadsafe(coroutine, loop).result(),
        candle_flows=list,
        step=lambda _time_ms: asyncio.sleep(0, set()),
    )
    market = SimpleNamespace(start_ms=0, end_ms=END_MS, candle_ms=60_000, is_quick=False)
    listener = socket.create_server(("127.0.0.1", 0))
    player = Player(venue, market, listener, print)
    with (
        socket.create_connection(listener.getsockname(), timeout=20) as launcher,
        socket.create_connection(listener.getsockname(), timeout=20) as trader,
    ):
        yield player, launcher, trader
    player.close()
    venue.run(loop.shutdown_default_executor())
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


def test_a_launcher_learns_of_the_end_only_with_the_news_that_its_child_trades(played):
    player, launcher, trader = played

    def look_at(_parent, _served, known_trader):
        if known_trader:
            return TRADING
        # The child plays the whole market during the first look.
        trader.sendall(REQUEST.pack(ADVANCE, TRADER, END_MS))
        player.wait(20)
        return WORKING

    def ask():
        launcher.sendall(REQUEST.pack(CHILDREN, LAUNCHER, 0))
        return RESPONSE.unpack(launcher.recv(RESPONSE.size))

    player.children.look_at = look_at
    assert ask() == (WORKING, 0)
    assert ask() == (TRADING, END_MS)
