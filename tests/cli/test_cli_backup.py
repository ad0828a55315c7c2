"""``matchengine backup`` and ``matchengine restore`` through pipes, and what they say."""

import io
import shlex
import subprocess

import pytest
from tests.integration.conftest import COMMAND, ENVIRONMENT

from command_line import run_here
from matchengine import BUY, SELL
from matchengine.cli.main import main
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.storage.backup_file import BackupHeader, backup_chunks
from matchengine.testing import Venue
from matchengine.venue.exchange_machine import ExchangeStateMachine


def test_the_command_for_the_restored_node_can_be_pasted(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    machine = SessionMachine(ExchangeStateMachine())
    digest = machine.state_hash().hex()
    header = BackupHeader(index=7, term=2, state_hash=digest, time="", level="0.0", node="a", members=("a",))
    (tmp_path / "some.backup").write_bytes(b"".join(backup_chunks(header, machine.snapshot())))
    given = ["--id", "d", "--address", "127.0.0.1:1", "--data-dir", "my data/d"]
    assert main(["restore", "some.backup", *given]) == 0
    said = capsys.readouterr().out.partition("start it with: ")[2]
    assert shlex.split(said) == ["matchengine", "node", *given]


def test_a_backup_is_not_written_to_a_terminal(monkeypatch, capsys):
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert main(["backup", "-"]) == 2
    assert "redirect the output" in capsys.readouterr().err


def test_a_misspelt_option_is_not_taken_for_the_file():
    done = run_here("backup", "--jornal")
    assert (done.code, "there is no option --jornal" in done.err) == (2, True), done.err


@pytest.mark.ci
@pytest.mark.parametrize("options", [[], ["--no-journal"]])
def test_a_backup_goes_through_pipes_and_a_cut_one_leaves_nothing(tmp_path, monkeypatch, options):
    with Venue() as venue:
        venue.client("alice").new_order("BTCUSDT", SELL, "1", "100", cl_ord_id=1)
        venue.client("bob").new_order("BTCUSDT", BUY, "1", "100", cl_ord_id=1)
        command = [*COMMAND, "backup", "-", *options, "--addresses", venue.address]
        environment = {**ENVIRONMENT, "TMPDIR": str(tmp_path)}
        saved = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, check=True)
    assert b"the state at entry" in saved.stderr and not list(tmp_path.iterdir())

    def restore(data, node_id):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(data)))
        return run_here("restore", "-", "--id", node_id, "--address", "127.0.0.1:1", "--data-dir", tmp_path / "new")

    for end in (len(saved.stdout) // 2, -1):
        done = restore(saved.stdout[:end], f"cut{end}")
        assert (done.code, "standard input: the backup is damaged or incomplete" in done.err) == (2, True), done.err
        assert not list(tmp_path.glob("new/*"))
    done = restore(saved.stdout, "whole")
    assert (done.code, "its journal is complete\n" in done.out) == (0, not options), done.err
    if not options:
        assert run_here("audit", tmp_path / "new").code == 0
