"""Uses processes in the way that its first argument names, with the start method that its second argument names."""

from __future__ import annotations

import json
import multiprocessing
import os
import random
import signal
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from typing import Any

FOR_EVER_S = 1e6
#: Hands a function and its arguments to another process.  The result waits until that call has returned.
Start = Callable[..., Callable[[], object]]


def send(path: str, method: str = "GET") -> Any:
    request = urllib.request.Request(f"https://api.binance.com/api/v3/{path}", None, {"X-MBX-APIKEY": "own"})
    request.method = method
    return json.load(urllib.request.urlopen(request))


def buy() -> None:
    send(
        f"order?symbol=BTCUSDT&side=BUY&type=MARKET&quantity=0.001&timestamp={time.time() * 1000:.0f}&signature=0",
        "POST",
    )


def trade(rest_s: float = FOR_EVER_S) -> None:
    time.sleep(60)
    buy()
    time.sleep(rest_s)


def trade_and_die() -> None:
    trade(600)
    os.kill(os.getpid(), signal.SIGKILL)


def compute() -> None:
    until_s = time.process_time() + 1
    while time.process_time() < until_s:
        pass


def tell_time() -> None:
    """The venue is asked first, since reading the clock would bring a worker's up to date."""
    print("times", send("time")["serverTime"], time.time_ns() // 10**6)


def draw() -> None:
    print("drawn", random.random())


def hang() -> None:
    buy()
    while True:
        pass


@contextmanager
def processes() -> Iterator[Start]:
    def start(function: Callable[..., object], *arguments: object) -> Callable[[], object]:
        process = multiprocessing.Process(target=function, args=arguments)
        process.start()
        return process.join

    yield start


@contextmanager
def pool() -> Iterator[Start]:
    with multiprocessing.Pool(2) as workers:
        yield lambda function, *arguments: workers.apply_async(function, arguments).get


@contextmanager
def executor() -> Iterator[Start]:
    with ProcessPoolExecutor(2) as workers:
        yield lambda function, *arguments: workers.submit(function, *arguments).result


KINDS = (processes, pool, executor)


def workers() -> None:
    buy()
    for kind in KINDS:
        with kind() as start:
            for function in (tell_time, buy):
                time.sleep(180)
                start(function)()


def drawing_worker(start: Start) -> None:
    start(draw)()


def sleeping_worker(start: Start) -> None:
    buy()
    start(time.sleep, 1)()


def one_trader(start: Start) -> None:
    start(trade, 600)()


def killed_trader(start: Start) -> None:
    start(trade_and_die)()


def abrupt_trader() -> None:
    trade(600)
    os._exit(0)


def hanging_trader(start: Start) -> None:
    start(hang)()


def second_trader(start: Start) -> None:
    wait = start(trade)
    time.sleep(5)
    start(trade)
    wait()


def second_trader_after_a_helper(start: Start) -> None:
    start(trade)
    time.sleep(5)
    helper = multiprocessing.Process(target=compute)
    helper.start()
    while helper.is_alive():
        time.sleep(60)
    start(trade)()


def trader_beside_a_busy_helper(start: Start) -> None:
    def work() -> None:
        while True:
            compute()

    start(trade)
    time.sleep(5)
    multiprocessing.get_context("fork").Process(target=work).start()
    time.sleep(FOR_EVER_S)


# A fork server or a new Python runs these lines again.
if "PINGS_AT_IMPORT" in os.environ:
    send("ping")
if "HAS_THREAD_FROM_IMPORT" in os.environ:
    threading.Thread(target=threading.Event().wait, daemon=True).start()

if __name__ == "__main__":
    scenario, method, *kind = sys.argv[1:]
    multiprocessing.set_start_method(method)
    if kind:
        with globals()[kind[0]]() as starter:
            globals()[scenario](starter)
    else:
        globals()[scenario]()
