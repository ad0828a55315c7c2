"""What the commands do when standard streams are closed, broken or full."""

import io
import json
import os
import queue
import signal
import subprocess
import sys
import tomllib

import pytest
from rich.table import Table

from matchengine.cli import loop
from matchengine.cli.exits import announce, explained
from matchengine.cli.main import main
from matchengine.cli.rows import CellType, Column, CsvRows
from matchengine.cli.show import console
from matchengine.util.printable import json_line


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


#: cp1252 has the first of these letters, and lacks the others.
NAME = "Zoë Łódź 😀"
NAMES = [Column("name", CellType.TEXT, str)]


def through_a_windows_pipe(monkeypatch, command):
    """The bytes that ``command`` prints into a stream like the one that Python opens for a pipe on Windows."""
    pipe = io.TextIOWrapper(io.BytesIO(), encoding="cp1252", newline="\r\n")
    with monkeypatch.context() as patch:
        patch.setattr(sys, "stdout", pipe)
        assert explained(command)() == 0
    return pipe.buffer.getvalue()


@pytest.mark.parametrize("show", [print, announce, lambda name: console().print(Table(name))])
def test_text_for_people_escapes_what_its_stream_lacks(monkeypatch, show):
    printed = through_a_windows_pipe(monkeypatch, lambda: show(NAME))
    assert r"Zoë \u0141ód\u017a \U0001f600" in printed.decode("cp1252")


def test_json_keeps_every_character_in_any_stream(monkeypatch):
    printed = through_a_windows_pipe(monkeypatch, lambda: print(json_line([NAME])))
    assert json.loads(printed) == json.loads(printed.decode("cp1252")) == [NAME]


def test_csv_is_utf_8_with_its_own_line_ends_in_any_stream(monkeypatch):
    printed = through_a_windows_pipe(monkeypatch, lambda: CsvRows(NAMES)([NAME, "two\r\nlines"]))
    assert printed == f'name\n{NAME}\n"two\r\nlines"\n'.encode()


def test_printed_settings_keep_every_character_in_any_stream(monkeypatch):
    words = ["node", "--id", "a", "--data-dir", NAME, "--print-config"]
    printed = through_a_windows_pipe(monkeypatch, lambda: main(words))
    assert tomllib.loads(printed.decode())["data_dir"] == NAME
