"""Ctrl-C ends each wait, even if it does not end the system's call, as on Windows."""

import _thread
import asyncio
import signal
import subprocess
import sys
import threading
import traceback
from collections.abc import Callable
from concurrent.futures import CancelledError, Future
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count

import pytest

from interrupts import is_interrupted
from matchengine import BlockingClient
from matchengine.util import interruptible


@pytest.fixture(autouse=True)
def _short_steps(monkeypatch):
    monkeypatch.setattr(interruptible, "STEP_S", 0.005)


def is_main_thread_in_a_wait():
    stack = traceback.walk_stack(sys._current_frames()[threading.main_thread().ident])
    waits = (interruptible.InterruptibleFuture.exception, interruptible.join, interruptible.reap)
    return any(frame.f_code is wait.__code__ for frame, _ in stack for wait in waits)


@contextmanager
def ends_at_ctrl_c():
    """``interrupt_main`` sends no signal, so its handler runs only when the wait returns to the interpreter."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    has_ended = threading.Event()

    def press_during_the_wait():
        # On a busy computer, the main thread may not even have returned from starting this one.
        while not has_ended.wait(0.03):
            if is_main_thread_in_a_wait():
                _thread.interrupt_main()
                return

    try:
        with pytest.raises(KeyboardInterrupt):
            threading.Thread(target=press_during_the_wait).start()
            yield
    finally:
        has_ended.set()
        signal.signal(signal.SIGINT, before)


@pytest.fixture
def client():
    with BlockingClient(asyncio.Lock()) as opened:
        yield opened


@pytest.mark.parametrize("method", ["result", "exception"])
def test_a_wait_for_a_future(method):
    future = interruptible.InterruptibleFuture()
    with ends_at_ctrl_c():
        getattr(future, method)()


def test_a_call_of_a_blocking_client(client):
    with ends_at_ctrl_c():
        client.run(asyncio.Event().wait())


def test_a_wait_for_a_thread():
    released = threading.Event()
    thread = threading.Thread(target=released.wait, daemon=True)
    thread.start()
    with ends_at_ctrl_c():
        interruptible.join(thread)
    released.set()


@pytest.mark.ci
def test_a_wait_for_a_process():
    with subprocess.Popen([sys.executable, "-S", "-c", "input()"], stdin=subprocess.PIPE) as process:
        with ends_at_ctrl_c():
            interruptible.reap(process)
        process.kill()
        interruptible.reap(process)
        assert process.returncode is not None


def test_a_timeout_of_the_work_is_not_taken_for_the_end_of_a_step(client):
    with pytest.raises(TimeoutError):
        client.run(asyncio.wait_for(asyncio.Event().wait(), 0.02))


def test_a_future_keeps_its_timeout_and_its_cancellation():
    future = interruptible.InterruptibleFuture()
    with pytest.raises(TimeoutError):
        future.result(0)
    future.cancel()
    with pytest.raises(CancelledError):
        future.result()


def wait_briefly(future: Future[None]) -> None:
    with suppress(TimeoutError):
        future.result(0.001)


@pytest.mark.parametrize("use", [wait_briefly, Future.done, Future.cancel])
def test_ctrl_c_leaves_a_future_to_other_threads(use: Callable[[Future[None]], object]) -> None:
    for moment in count():
        future = interruptible.InterruptibleFuture[None]()
        if not is_interrupted(partial(use, future), moment):
            break
        other = threading.Thread(target=future.cancel, daemon=True)
        other.start()
        other.join(10)
        assert future.cancelled()
    assert moment > 2


# Ctrl-C can come before the client has taken the coroutine.
@pytest.mark.filterwarnings("ignore:coroutine 'sleep' was never awaited")
def test_ctrl_c_at_any_moment_of_a_call_leaves_a_blocking_client_usable(client: BlockingClient[asyncio.Lock]) -> None:
    for moment in count():
        if not is_interrupted(lambda: client.run(asyncio.sleep(0)), moment):
            break
        assert client.run(asyncio.sleep(0, "usable")) == "usable"
    assert moment > 10
