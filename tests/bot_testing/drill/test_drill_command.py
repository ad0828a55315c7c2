"""``matchengine drill`` as its guide shows it: it names the careless bot's mistakes, and passes the careful one."""

import asyncio
import json
import re
import shlex
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from running_gateway import ENVIRONMENT
from tests.docs.page_blocks import ROOT, run_by

from matchengine.bot_testing.bot_start.confinement import BotPlan, Confinement
from matchengine.bot_testing.drill.run import _with_bot
from matchengine.bot_testing.embedded.faults.kinds import DrillFaultKind
from matchengine.cli.main import main
from missing import require_packages

#: Weighing only takes its time, and the small bots meet it.
FAULTS = ",".join(kind for kind in DrillFaultKind if kind is not DrillFaultKind.REQUEST_WEIGHT)
#: The default market without its past, which takes longest to make.
VENUE = """
[instruments]
BTCUSDT.flow.past = false
ETHUSDT.flow = false
ETHBTC.flow = false
"""


@pytest.mark.ci
def test_the_careless_bot_fails_and_the_careful_one_passes(tmp_path):
    require_packages("ccxt", "websockets")
    shutil.copytree(ROOT / "examples", tmp_path / "examples")

    def drill(block, nodes, recovery_s):
        file = tmp_path / f"{nodes}.toml"
        file.write_text(f'extends = "drill"\n[venue]\nnodes = {nodes}\n{VENUE}')
        patient = f"{file} --faults {FAULTS} --grace 300 --recovery {recovery_s} -- {sys.executable} "
        words = shlex.split(block.changed({"-- python ": patient}).text)
        command = [sys.executable, "-m", "matchengine.cli.main", *words[1:]]
        return subprocess.run(command, cwd=tmp_path, env=ENVIRONMENT, capture_output=True, text=True, check=False)

    with ThreadPoolExecutor() as pool:
        careless, careful = pool.map(drill, run_by(__file__, "docs/guides/drill.md"), (1, 3), (5, 120))

    lines = careless.stdout.splitlines()
    named = {line.partition(":")[0] for line in lines if line[:1].isalpha()}
    mistakes = {"sent-twice", "limit-ignored", "clock-ignored", "orders-left", "position-left"}
    assert mistakes <= named, careless.stdout + careless.stderr
    assert careless.returncode == 1
    assert re.search(r"faults (1[2-9]) of \1,", lines[-1])
    assert all(loss in careless.stderr for loss in ("its connection is cut", "code -1007"))
    assert careless.stdout.count("with another client id") >= 2

    assert careful.returncode == 0, careful.stdout + careful.stderr
    assert "Traceback" not in careful.stderr + careless.stderr
    report = json.loads(careful.stdout)
    assert (report["verdict"], report["mistakes"], report["suspicions"]) == ("passed", [], [])
    assert len(report["faults"]) >= 15  # a further one loses the request for a cancel
    assert all(each["struck_s"] for each in report["faults"])
    assert report["not_given"] == ["--max-position", "--stop-within"]
    assert report["fills"] >= 2


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("--faults halt,flood", "--faults: 'flood' is not one of"),
        ("--hold USDT=1", "--hold 'USDT=1' is not ASSET=QUANTITY, with one of BTC, ETH"),
        ("--hold BTC=-1", "--hold 'BTC=-1' is not ASSET=QUANTITY"),
        ("--max-position BTC", "--max-position 'BTC' is not ASSET=QUANTITY, with one of BTC, ETH"),
        ("--max-open-orders 1.5", "'1.5' is not a whole number from 0 to"),
        ("--stop-within 0", "--stop-within '0' is not a number of seconds above 0"),
        ("--stop-within nan", "--stop-within 'nan' is not a number of seconds"),
        ("--accept never-checked", "--accept 'never-checked' is not one of sent-twice, stream-lost"),
        ("--account admin", "--account 'admin' is not an account with a key"),
        ("--listen 0.0.0.0:8080", "--listen 0.0.0.0:8080 is not on the loopback interface"),
        ("--allow https://model.test", "--allow 'https://model.test' is not a host"),
        ("--allow-write nowhere", "--allow-write nowhere does not exist"),
        ("-- no-such-bot --help", "COMMAND 'no-such-bot' is not an executable"),
    ],
)
def test_a_mistake_in_the_command_is_named_before_anything_starts(capsys, line, words):
    assert main(["drill", *line.split()]) == 2
    assert words in capsys.readouterr().err


@pytest.mark.ci
@pytest.mark.parametrize(
    ("handler", "grace_s", "exit_code"),
    [("signal.SIG_DFL", 300, -2), ("lambda *_: sys.exit(3)", 300, 3), ("signal.SIG_IGN", 0.1, None)],
)
async def test_the_judge_learns_how_the_bot_has_ended(tmp_path, monkeypatch, handler, grace_s, exit_code):
    program = (
        f"import signal, sys, time; signal.signal(signal.SIGINT, {handler}); open(sys.argv[1], 'w'); time.sleep(600)"
    )
    is_ready = tmp_path / "ready"

    async def until_ready(ended):
        ended.close()
        while not is_ready.exists():  # noqa: ASYNC110 - another process makes it
            await asyncio.sleep(0.01)

    monkeypatch.chdir(tmp_path)
    plan = BotPlan([sys.executable, "-c", program, str(is_ready)], tmp_path, writable=[tmp_path])
    with ExitStack() as stack:
        confinement = Confinement(plan, stack, print)
        confinement.lead_to("http://127.0.0.1:8080", 0)
        ending = await _with_bot(confinement, {}, grace_s, until_ready, print)
    assert (ending.was_asked, ending.exit_code) == (True, exit_code)
