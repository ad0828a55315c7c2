"""What the commands do when standard streams are closed, broken or full."""

import os
import queue
import signal
import subprocess
import sys

import pytest

from matchengine.cli import loop
from matchengine.cli.exits import announce


def run(redirection, *arguments):
    """Run the command in a shell with this redirection, in a process of its own, because it is about its streams."""
    command = [sys.executable, "-m", "matchengine.cli.main", *arguments]
    # Without a buffer, a write that fails does so in the command itself.
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONUNBUFFERED"}
    return subprocess.run(
        ["sh", "-c", f'exec "$@" {redirection}', "sh", *command],
        capture_output=True,
        text=True,
        check=False,
        env=environment,
    )


@pytest.mark.parametrize("redirection", ["2>&-", "<&- >&- 2>&-"])
@pytest.mark.ci
def test_closed_streams_change_nothing_but_what_is_seen(redirection):
    done = run(redirection, "book", "ACME", "--addresses", "x")
    assert (done.returncode, done.stdout, done.stderr) == (2, "", "")


@pytest.mark.ci
def test_an_output_that_does_not_fit_the_disk_is_reported_in_one_line():
    done = run("> /dev/full", "node", "--id", "a", "--data-dir", "d", "--print-config")
    assert (done.returncode, done.stderr) == (3, "matchengine: [Errno 28] No space left on device\n")


@pytest.mark.ci
def test_an_error_that_does_not_fit_the_disk_keeps_its_exit_code():
    assert run("2> /dev/full", "book", "ACME", "--addresses", "x").returncode == 2


def test_a_node_that_cannot_read_its_standard_input_stops_with_the_reason(monkeypatch, capsys):
    """As with ``nohup``, which gives it one for writing only."""
    stopped = queue.Queue()
    reading, writing = os.pipe()
    with open(writing, "wb") as unreadable:
        monkeypatch.setattr(loop.sys, "stdin", unreadable)
        monkeypatch.setattr(loop.os, "kill", lambda *of: stopped.put(of))
        loop.stop_at_eof()
        assert stopped.get(timeout=10) == (os.getpid(), signal.SIGTERM)
    os.close(reading)
    assert "standard input: Bad file descriptor" in capsys.readouterr().err


def test_news_for_a_closed_pipe_are_dropped_with_one_complaint(monkeypatch, capsys):
    reading, writing = os.pipe()
    os.close(reading)
    with open(writing, "w") as closed, monkeypatch.context() as patch:
        patch.setattr(sys, "stdout", closed)
        announce("one")
        announce("two")
    assert capsys.readouterr().err == "matchengine: standard output: Broken pipe; continuing without it\n"
