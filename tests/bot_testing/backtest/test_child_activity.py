"""The market's time waits for a child as long as any of its threads can run."""

import subprocess
import sys
import threading

import psutil
import pytest

from matchengine.bot_testing.backtest.children import Children
from matchengine.bot_testing.backtest.inside.link import IDLE, TRADING, WORKING
from matchengine.bot_testing.bot_start.fence import fenced_thread
from waiting import until

#: Every process with threads passes through this state when it exits, and stays there for long on a busy computer.
CHILD_WHOSE_FIRST_THREAD_ENDS = """
import ctypes, os, threading, psutil

def work():
    while psutil.Process().status() != psutil.STATUS_ZOMBIE:
        pass
    print(flush=True)
    os.read(0, 1)
    os._exit(0)

threading.Thread(target=work).start()
ctypes.CDLL(None).pthread_exit(None)
"""
BOT = "import subprocess, sys; subprocess.run([sys.executable, '-c', sys.argv[1]])"


@pytest.mark.skipif(not psutil.LINUX, reason="only Linux shows the first thread's status as the process's")
def test_a_child_has_not_ended_before_its_last_thread():
    command = [sys.executable, "-c", BOT, CHILD_WHOSE_FIRST_THREAD_ENDS]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as bot:
        assert bot.stdout.readline()
        assert Children().look_at(bot.pid) == WORKING


@pytest.mark.ci
@pytest.mark.skipif(not psutil.LINUX, reason="only Linux has the fence")
def test_a_child_that_waits_for_the_backtest_is_not_idle():
    is_held, may_continue = threading.Event(), threading.Event()

    def may_pass(call):
        if call.data == b"held":
            is_held.set()
            may_continue.wait()
        return True

    child = "import os, socket; pair = socket.socketpair(); pair[0].send(b'held'); os.read(0, 1)"
    children = Children()
    with (
        fenced_thread(may_pass, sys.executable) as fenced,
        fenced.submit(subprocess.Popen, [sys.executable, "-c", BOT, child], stdin=subprocess.PIPE).result() as bot,
    ):
        try:
            until(is_held.is_set, "the call at the fence")
            assert all(children.look_at(bot.pid) == WORKING for _ in range(3))
        finally:
            may_continue.set()
        until(lambda: children.look_at(bot.pid) == IDLE, "an idle child")
        [sleeper] = psutil.Process(bot.pid).children()
        assert children.look_at(bot.pid, [sleeper.pid]) == WORKING
        assert children.look_at(bot.pid, trader=sleeper.pid) == TRADING
