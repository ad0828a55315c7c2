"""``matchengine up`` as the manual shows it, and through what can happen to its processes."""

import asyncio
import csv
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path

import pytest
from running_gateway import ENVIRONMENT
from tests.docs.page_blocks import ROOT

from command_line import run_here
from fix_client import FixClient
from matchengine.bot_testing.embedded.venue import embed_venue
from matchengine.cli.up import _welcome
from matchengine.cluster.processes import PROGRAM
from matchengine.errors import InputError, RefusedError
from matchengine.sync import ExchangeReader
from matchengine.up.default_file import write_default_file
from matchengine.up.directory import settle_addresses
from matchengine.up.venue_file.reading import EXAMPLES, read_venue
from missing import require_packages
from waiting import until

BOT = ROOT / "examples/first_order.py"


def example_on_free_ports(directory):
    text = EXAMPLES["crypto"].read_text().replace("[venue]\n", "[venue]\nport = 0\n")
    text = text.replace('"127.0.0.1"', '"127.0.0.1:0"')
    (directory / "crypto.toml").write_text(re.sub(r'past = "\w+"', 'past = "10m"', text))


@contextmanager
def started(directory, *more):
    """The process, and its first line."""
    command = [*PROGRAM, "up", "crypto.toml", "--json", *more]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=directory, env=ENVIRONMENT, text=True, **pipes) as process:
        try:
            yield process, json.loads(process.stdout.readline() or pytest.fail(process.stderr.read()))
        finally:
            process.terminate()


def has_ended(pid):
    try:
        return ") Z " in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return True


def bitcoins_of_alice(ready):
    with ExchangeReader(ready["nodes"], account=1) as reader:
        return next(Decimal(each.free) for each in reader.balances().balances if each.asset == "BTC")


@pytest.mark.ci
def test_a_bot_buys_and_the_venue_outlasts_every_kill(tmp_path):
    require_packages("ccxt")
    example_on_free_ports(tmp_path)
    with started(tmp_path) as (up, first):
        bot = [sys.executable, BOT, f"http://{first['web']}"]
        assert subprocess.check_output(bot, cwd=tmp_path).startswith(b"bought 0.01 BTC at ")
        FixClient(first["fix"], "BOB").log_on((141, "Y")).disconnect()
        second = run_here("up", tmp_path / "crypto.toml")
        assert (second.code, "another `matchengine up` runs there" in second.err) == (1, True)
        assert run_here("apply", tmp_path / "crypto.toml").out == "nothing to do\n"

        assert b"--journal-size=512" in Path(f"/proc/{first['pids']['node3']}/cmdline").read_bytes()
        os.kill(first["pids"]["node1"], signal.SIGKILL)
        restarted = next(event for event in map(json.loads, up.stdout) if event["event"] == "restarted")
        assert restarted["process"] == "node1"
        assert bitcoins_of_alice(first) == Decimal("1.00999")
        up.kill()

    with started(tmp_path) as (up, again):
        for pid in (*first["pids"].values(), restarted["pid"]):
            until(lambda pid=pid: has_ended(pid), "the children of the killed process end")
        assert again | {"pids": None} == first | {"pids": None}
        assert bitcoins_of_alice(again) == Decimal("1.00999")
        rows = []
        for name in ("keys.csv", "operator-keys.csv"):
            table = tmp_path / "crypto-data" / name
            assert table.stat().st_mode & 0o077 == 0
            rows += [(row["name"], row["account"], row["secret"]) for row in csv.DictReader(table.read_text().split())]
        assert rows == [(key["name"], str(key["account"] or ""), key["secret"]) for key in again["keys"]]

        # While the gateway is down, another program takes its port.
        up.send_signal(signal.SIGSTOP)
        try:
            os.kill(again["pids"]["web"], signal.SIGKILL)
            taken = until(lambda: listening_at(again["web"]), "the port is free")
        finally:
            up.send_signal(signal.SIGCONT)
        with taken:
            _, errors = up.communicate()
        assert up.returncode == 3
        assert f"web has ended with exit code 1: --listen: cannot bind {again['web']}: the port is in use" in errors
        assert all(map(has_ended, again["pids"].values()))


@pytest.mark.ci
def test_the_first_node_gets_its_lost_directory_back_from_the_others(tmp_path):
    example_on_free_ports(tmp_path)
    with started(tmp_path) as (_, first):
        before = run_here("cluster", "status", "--json", "--addresses", first["nodes"][0])
    shutil.rmtree(tmp_path / "crypto-data" / "node1")
    with started(tmp_path) as (_, again):
        after = run_here("cluster", "status", "--json", "--addresses", again["nodes"][0])
        (cluster_id,) = {json.loads(line)["cluster_id"] for line in (before.out + after.out).splitlines()}
        assert (after.code, bool(cluster_id)) == (0, True)
        assert bitcoins_of_alice(again) == 1


@pytest.mark.ci
def test_a_venue_runs_on_the_other_backend_and_stays_there(tmp_path, go_programs):
    example_on_free_ports(tmp_path)
    with started(tmp_path, "--engine=hashicorp") as (up, ready):
        os.kill(ready["pids"]["node1"], signal.SIGKILL)
        next(event for event in map(json.loads, up.stdout) if event["event"] == "restarted")
        assert bitcoins_of_alice(ready) == 1
    done = run_here("up", tmp_path / "crypto.toml")
    assert (done.code, "node1, which belongs to 'hashicorp'" in done.err) == (2, True)


@pytest.mark.ci
def test_a_past_of_candles_is_traded_on_the_other_backend(tmp_path, go_programs):
    rows = (f"{1_709_251_200_000 + minute * 60_000},100,102,99,101,50\n" for minute in range(30))
    (tmp_path / "candles.csv").write_text("open_time,open,high,low,close,volume\n" + "".join(rows))
    (tmp_path / "crypto.toml").write_text(
        'venue = { nodes = 1, port = 0, web = "127.0.0.1:0" }\n'
        'instruments.ACME = { tick = "0.01", flow = { candles = "candles.csv", past = "10m" } }'
    )
    with started(tmp_path, "--engine=hashicorp") as (_, ready), ExchangeReader(ready["nodes"]) as reader:
        assert 99 <= Decimal(reader.instrument_status("ACME").last_price) <= 102


@pytest.mark.parametrize("kind", ["nodes = 1", "test = true"])
def test_candles_without_a_common_date_are_refused_before_a_node_starts(tmp_path, kind):
    lines = [f'venue = {{ {kind}, port = 0, web = "127.0.0.1:0" }}']
    for symbol, day in ("A", "2024-03-01"), ("B", "2024-04-01"):
        (tmp_path / f"{symbol}.csv").write_text("".join(f"{day} 00:0{minute},9,9,9,9,50\n" for minute in range(3)))
        lines.append(f'instruments.{symbol}.flow.candles = "{symbol}.csv"')
    (tmp_path / "venue.toml").write_text("\n".join(lines))
    done = run_here("up", tmp_path / "venue.toml")
    assert done.code == 2
    assert "mixed_dates = true in [venue]" in done.err
    assert not (tmp_path / "venue-data" / "node1").exists()


def listening_at(address):
    try:
        return socket.create_server(("127.0.0.1", int(address.rpartition(":")[2])))
    except OSError:
        return None


def test_a_port_that_is_taken_is_named_before_anything_starts(tmp_path):
    with listening_at(":0") as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        (tmp_path / "venue.toml").write_text(f'venue = {{ port = 0, web = "{address}" }}')
        done = run_here("up", tmp_path / "venue.toml")
    assert done.code == 1
    assert f"venue.web: cannot bind {address}: the port is in use" in done.err
    assert {path.suffix for path in (tmp_path / "venue-data").iterdir()} == {".lock"}


def test_port_0_keeps_the_last_port_only_while_that_is_free(tmp_path):
    file = read_venue(tmp_path / "venue.toml", 'venue = { nodes = 1, port = 0, web = "127.0.0.1:0" }')
    (file.up.directory / "node1").mkdir(parents=True)
    first = settle_addresses(file, print)
    assert settle_addresses(file, print) == first
    with listening_at(first.web):
        assert settle_addresses(file, print).web != first.web
    with listening_at(first.nodes[0]), pytest.raises(RefusedError, match="keep the ports of their first start"):
        settle_addresses(file, print)


@pytest.mark.parametrize("settings", ["nodes = 3, port = 0", "nodes = 1, port = 2"])
def test_the_nodes_of_a_founded_cluster_cannot_be_changed(tmp_path, settings):
    (tmp_path / "venue-data" / "node1").mkdir(parents=True)
    (tmp_path / "venue-data" / "addresses.json").write_text('{"nodes": ["127.0.0.1:1"], "web": "", "fix": ""}')
    (tmp_path / "venue.toml").write_text(f'venue = {{ {settings}, web = "127.0.0.1:0" }}')
    done = run_here("up", tmp_path / "venue.toml")
    assert done.code == 2
    assert "which has 127.0.0.1:1; change them back, or remove that directory" in done.err


@pytest.mark.ci
def test_the_commands_of_the_manual_start_the_example_and_a_class(tmp_path, monkeypatch):
    def last_command(line):
        dry = [*shlex.split(line), "--dry-run", "--no-print-directory"]
        return subprocess.check_output(dry, cwd=ROOT, text=True).splitlines()[-1].split()

    assert last_command("make up") == [".venv/bin/matchengine", "up"]
    init, up = "matchengine init class class.toml", "matchengine up class.toml"
    guide = (ROOT / "docs/guides/class.md").read_text()
    assert init in guide
    assert up in guide
    monkeypatch.chdir(tmp_path)
    assert run_here(*init.split()[1:]).code == 0
    *command, file = up.split()
    venue = read_venue(file)
    assert command == ["matchengine", "up"]
    assert (venue.up.ranking, venue.up.directory.name) == ("1-30", "class-data")
    assert sum(bool(account.funds) for account in venue.accounts) == 30


@pytest.mark.parametrize(("is_founded", "size"), [(False, ["--journal-size=512"]), (True, [])])
def test_the_default_venue_has_a_file_and_keeps_little_unless_it_was_founded_without(
    tmp_path, monkeypatch, is_founded, size
):
    monkeypatch.chdir(tmp_path)
    if is_founded:
        Path("crypto-data/node1").mkdir(parents=True)
    up = read_venue(path := write_default_file()).up
    assert up.directory.resolve() == (tmp_path / "crypto-data").resolve()
    assert [option for option in up.node_options if "journal" in option] == size
    path.write_text("assets.EUR.decimals = 2")
    assert read_venue(write_default_file()).assets == {"EUR": 2}
    assert "crypto-data/venue.toml: no venue runs" in run_here("apply").err
    assert "venue.toml: cannot be read" in run_here("apply", "venue.toml").err


def test_only_the_keys_of_a_file_change_what_the_nodes_keep():
    assert read_venue("venue.toml", "venue.nodes = 1").up.node_options == []
    up = read_venue("venue.toml", "venue = { journal_size = 0, journal_days = 2 }").up
    assert up.node_options == ["--journal-size=0", "--journal-days=2"]
    with pytest.raises(InputError, match=r"venue\.feed_memory: 0 is not a whole number of MiB from 1"):
        read_venue("venue.toml", "venue.feed_memory = 0")


async def test_the_proposed_instrument_is_one_that_trades(tmp_path):
    file = read_venue("venue.toml", 'instruments = { SHUT.phase = "closed", OPEN.lot = "1" }')
    async with embed_venue(file, tmp_path, print) as venue:
        assert "book OPEN" in _welcome(venue)


@pytest.mark.ci
async def test_a_venue_without_a_market_proposes_a_command_that_works(tmp_path):
    async with embed_venue(read_venue("venue.toml", "assets.EUR.decimals = 2"), tmp_path, print) as venue:
        proposed = _welcome(venue).partition("In another shell, try:\n")[2].splitlines()[0].split()
        command = [*PROGRAM, *proposed[proposed.index("instrument") :]]
        assert await asyncio.to_thread(subprocess.call, command, env=ENVIRONMENT) == 0


@pytest.mark.ci
def test_the_ranking_has_the_names_of_the_roster_or_says_that_it_lacks_them(tmp_path, monkeypatch):
    (tmp_path / "roster.csv").write_text("name\nZoë Müller\n", encoding="utf-8")
    (tmp_path / "crypto.toml").write_text("""
        venue = { nodes = 1, port = 0, web = "127.0.0.1:0" }
        accounts.student = { number = 1, count = 2, roster = "roster.csv", key = true }
    """)
    with started(tmp_path) as (_, ready):
        command = "ranking", "1-2", "--csv", "--addresses", ready["nodes"][0]
        monkeypatch.chdir(tmp_path)
        beside = run_here(*command)
        monkeypatch.chdir(tmp_path / "crypto-data" / "node1")
        elsewhere = run_here(*command)
    assert (",1,Zoë Müller," in beside.out, beside.err) == (True, "")
    assert "Zoë" not in elsewhere.out
    assert "the names from a roster or the page are missing; name it with --keys" in elsewhere.err


@pytest.mark.parametrize(
    ("strict", "rules"), [("false", "plain"), ("true", "strict"), ("{ as_binance = true }", "as_binance")]
)
async def test_the_welcome_names_the_rules(tmp_path, strict, rules):
    async with embed_venue(read_venue("venue.toml", f"venue.strict = {strict}"), tmp_path, print) as venue:
        assert f"API rules {rules}:" in " ".join(_welcome(venue).split())
