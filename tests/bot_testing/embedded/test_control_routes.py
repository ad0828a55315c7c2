"""The controls of a test venue as routes and as commands."""

import asyncio
import inspect
import json
import os
import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import pytest
from running_gateway import ENVIRONMENT, WebCaller, another_gateway
from tests.docs.page_blocks import ROOT, run_by

from command_line import run_here
from matchengine.bot_testing.embedded.controls import CONTROLS
from matchengine.bot_testing.embedded.views import VIEWS
from matchengine.cluster.processes import PROGRAM
from matchengine.testing import Venue

FILE, COMMANDS = run_by(__file__, "docs/guides/test-clock.md")
(WITH_CURL,) = run_by(__file__, "docs/specifications/test-controls.md")


@pytest.fixture
def venue(tmp_path, monkeypatch):
    """Where the commands look for the venue of `venue.toml`."""
    monkeypatch.chdir(tmp_path)
    Path("venue.toml").write_text(FILE.text)
    with Venue(FILE.text, directory="venue-data") as venue:
        yield venue


def post(venue, name, key="admin", **values):
    caller = WebCaller(None, venue.url.removeprefix("http://"))
    return caller.signed("POST", f"/operator/test/{name}", venue.keys[key], **values)


def test_the_manual_has_every_control_with_its_parameters():
    page = (ROOT / "docs/guides/test-clock.md").read_text()
    for name, method in CONTROLS.items():
        parameters = ", ".join(f"`{each}`" for each in [*inspect.signature(method).parameters][1:])
        assert f"| `{name}` | {parameters} |".replace("  ", " ") in page
    assert f"| {', '.join(f'`{name}`' for name in VIEWS)} | `account` |" in page


@pytest.mark.ci
def test_routes_take_the_parameters_of_the_controls_from_operators_only(venue):
    assert post(venue, "set-book", symbol="BTCUSDT", bids='[[99.10,"2"]]') == {"time": "2030-01-07T09:00:00Z"}
    assert [Decimal(level.price) for level in venue.reader(1).depth("BTCUSDT", 5).bids] == [Decimal("99.1")]
    assert post(venue, "advance", to="2030-01-08T01:00:00+01:00") == {"time": "2030-01-08T00:00:00Z"}
    for name, values, code, text in (
        ("advance", {"key": "alice", "hours": 1}, -2015, "needs one of an operator"),
        ("advance", {"hour": 1}, -1104, "'hour' is unknown"),
        ("advance", {"hours": "soon"}, -1102, "hours 'soon' cannot be read"),
        ("advance", {"hours": -1}, -1102, "never goes back"),
        ("advance", {"to": "soon"}, -1102, "is not a time such as"),
        ("halt", {"symbol": "GOLD"}, -1102, "parameter 'symbol' was"),
        ("set-book", {"symbol": "BTCUSDT", "bids": "[[1]]"}, -1102, "length 2"),
        ("move-price", {"symbol": "BTCUSDT"}, -1102, "price is missing"),
        ("fill", {"order_id": 99}, -1130, "does not exist"),
        ("rewind", {}, -1020, "the controls are set-book, move-price"),
    ):
        refusal = post(venue, name, **values)
        assert (refusal["code"], text in f"{refusal['msg']} {refusal.get('detail')}") == (code, True), refusal
    assert post(venue, "now") == {"time": "2030-01-08T00:00:00Z"}
    assert post(venue, "advance", to="2030-01-09") == {"time": "2030-01-09T00:00:00Z"}


@pytest.mark.ci
def test_commands_have_the_exit_codes_of_their_outcomes(venue):
    assert run_here("test", "advance", "--to", "2030-01-08", "--json").out == '{"time":"2030-01-08T00:00:00Z"}\n'
    assert run_here("test", "move-price", "BTCUSDT", "58000", "--gap").code == 0
    assert Decimal(venue.reader(1).instrument_status("BTCUSDT").last_price) == 58000
    Path("other.toml").write_text(FILE.text)
    Path("real.toml").write_text("operators.admin = {}")
    for arguments, code, text in (
        (["fill", "99"], 1, "does not exist"),
        (["move-price", "BTCUSDT", "1.001"], 2, "tick"),
        (["now", "--file", "other.toml"], 3, "`matchengine up other.toml` starts it"),
        (["now", "--file", "real.toml"], 1, "only a test venue has controls"),
    ):
        result = run_here("test", *arguments)
        assert (result.code, text in result.err) == (code, True), result.err
    refused = run_here("up", "other.toml", "--engine", "hashicorp")
    assert (refused.code, "cannot be combined with test = true" in refused.err) == (2, True)


async def test_an_ordinary_gateway_says_why_it_has_no_controls(tmp_path):
    async with Venue("[venue]") as node, another_gateway(tmp_path, node.address) as trader:
        refusal = await asyncio.to_thread(trader.signed, "POST", "/operator/test/advance", trader.own_key)
    assert (refusal["code"], "only a test venue has controls" in refusal["detail"]) == (-1020, True)


@pytest.mark.ci
@pytest.mark.parametrize("has_https", [False, True])
def test_up_runs_the_test_venue_of_the_manual(tmp_path, has_https):
    settings = f'[venue]\nport = 0\nweb = "127.0.0.1:0"\n{"https = true" * has_https}\n'
    (tmp_path / "venue.toml").write_text(FILE.changed({"[venue]\n": settings}).text)
    environment = {**ENVIRONMENT, "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    options = {"cwd": tmp_path, "env": environment, "text": True}
    with subprocess.Popen([*PROGRAM, "up", "venue.toml", "--json"], stdout=subprocess.PIPE, **options) as up:
        try:
            web = json.loads(up.stdout.readline())["web"]
            for block in [COMMANDS] if has_https else [COMMANDS, WITH_CURL.changed({"127.0.0.1:8080": web})]:
                assert subprocess.check_output(["bash", "-ec", block.text], **options) == block.output
        finally:
            up.terminate()
    assert up.returncode == 0
