"""The market's time waits for a child as long as any of its threads can run."""

import subprocess
import sys

import psutil
import pytest

from matchengine.backtest.children import Children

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
        assert Children().look_at(bot.pid) == (True, True)
