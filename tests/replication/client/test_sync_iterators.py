"""Iterators of the clients without ``async``: how they end."""

import asyncio
import signal
import sys
import threading

import pytest

from matchengine.sync import ExchangeReader


@pytest.fixture
def reader():
    """A reader that connects to nobody."""
    with ExchangeReader("127.0.0.1:1") as reader:
        yield reader


async def numbers(ended, *, interrupt=False):
    """1, and then nothing; its end takes a few steps, like that of a stream."""
    try:
        yield 1
        if interrupt:
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        await asyncio.Event().wait()
    finally:
        for _ in range(5):
            await asyncio.sleep(0)
        ended.append(True)


def test_ctrl_c_is_a_keyboard_interrupt_while_an_element_is_waited_for(reader):
    ended = []
    with pytest.raises(KeyboardInterrupt):
        for _ in reader._iterate(numbers(ended, interrupt=True)):
            pass
    assert ended == [True]


def test_an_iterator_may_outlive_its_client(reader, monkeypatch):
    ended, unraisable = [], []
    monkeypatch.setattr(sys, "unraisablehook", unraisable.append)
    elements = reader._iterate(numbers(ended))
    assert next(elements) == 1
    reader.close()
    assert ended == [True]
    del elements
    assert unraisable == []
