"""``matchengine init`` and ``matchengine apply``, as docs/guides/venue.md shows them."""

import io
import sys
from pathlib import Path

import pytest
from tests.docs.page_blocks import run_by

from command_line import run_here
from matchengine.cli.fix import _sessions
from matchengine.gateways.web.server.keys import read_keys
from matchengine.testing import Venue
from matchengine.up.venue_file.reading import EXAMPLES

FILE, COMMAND, MISTAKE = run_by(__file__, "docs/guides/venue.md")


@pytest.fixture(autouse=True)
def _in_a_new_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


class Terminal(io.StringIO):
    def isatty(self):
        return True


def test_init_writes_an_example_and_replaces_no_file():
    assert run_here("init").code == 0
    refused = run_here("init", "class")
    assert (refused.code, "venue.toml exists" in refused.err) == (1, True)
    assert Path("venue.toml").read_bytes() == EXAMPLES["crypto"].read_bytes()
    assert run_here("init", "class", "other.toml", "--json").last == {"file": "other.toml"}
    assert run_here("init", "class", "no/venue.toml").code == 2


def test_the_fix_gateway_takes_the_sessions_of_a_venue_file():
    assert _sessions([], str(EXAMPLES["crypto"]), "MATCHENGINE")["BOB"].account == 2


def test_a_mistake_is_found_without_a_cluster():
    Path("venue.toml").write_text(FILE.text.replace("taker_fee", "takerfee"))
    done = run_here("apply")
    assert (done.code, done.err) == (2, f"matchengine: {MISTAKE.text}")


def test_whatever_has_the_ports_of_a_venue_that_does_not_run_is_left_alone():
    Path("venue.toml").write_text(FILE.text + "[venue]\nport = 1\n")
    never_started = run_here("apply", "--yes")
    Path("venue-data").mkdir()
    Path("venue-data/children.lock").touch()
    Path("venue-data/addresses.json").write_text('{"nodes": ["127.0.0.1:1"], "web": "", "fix": ""}')
    for done in never_started, run_here("apply", "--yes"):
        assert (done.code, "no venue runs in venue-data; `matchengine up venue.toml` starts" in done.err) == (2, True)


@pytest.fixture
def node():
    with Venue("[venue]") as empty:
        yield empty


@pytest.mark.ci
def test_it_shows_asks_and_then_has_nothing_to_do(node, monkeypatch):
    text = FILE.text
    Path("venue.toml").write_text(text)

    def apply(*options, stdin=io.StringIO, typed="y\n"):
        monkeypatch.setattr(sys, "stdin", stdin(typed))
        return run_here("apply", *options, "--addresses", node.address)

    for options, stdin, typed, code in (
        (COMMAND.text.split()[2:], Terminal, "y\n", 0),
        ((), io.StringIO, "y\n", 2),
        ((), Terminal, "\n", 1),
    ):
        done = apply(*options, stdin=stdin, typed=typed)
        assert (done.code, done.out) == (code, COMMAND.output)
    assert not Path("web-keys.json").exists()

    done = apply(stdin=Terminal)
    (key,) = read_keys(Path("web-keys.json"))
    assert done.code == 0 and done.out.endswith(f"alice\n  API key  {key.key}\n  secret   {key.secret}\n")
    done = apply()
    assert (done.code, done.out) == (0, "nothing to do\n")

    Path("venue.toml").write_text(text + "[operators.admin]\n")
    result = apply("--json", "--yes").last
    assert (result["applied"], result["changes"]) == (True, [{"subject": "operator admin", "change": "make a key"}])
    assert [(each["operator"], each["secret"]) for each in result["keys"]] == [
        ("admin", read_keys(Path("web-keys.json"))[1].secret)
    ]
    Path("venue.toml").write_text(text.replace("decimals = 2", "decimals = 3"))
    done = apply("--yes")
    assert (done.code, "asset EUR: has 2 decimals" in done.err) == (1, True)


def test_the_table_of_keys_follows_the_key_file_even_if_the_cluster_needs_no_change(node):
    Path("venue.toml").write_text(FILE.text)
    Path("venue-data").mkdir()
    assert run_here("apply", "--yes", "--addresses", node.address).code == 0
    key_file = Path("venue-data/web-keys.json")
    (old,) = read_keys(key_file)
    key_file.write_text(key_file.read_text().replace(old.key, old.key[::-1]))
    assert run_here("apply", "--addresses", node.address).out == "nothing to do\n"
    assert f"alice,{old.account},{old.key[::-1]}," in Path("venue-data/keys.csv").read_text()
