"""The examples of the last release run unchanged with today's library, and everyday machines continue their data."""

import json
import re
import shutil
import signal
import subprocess
import sys

import everyday_machines
import pytest
from exchange_under_test import ENVIRONMENT, TIMEOUT_S, Exchange, get, must

from git_history import PREVIOUS, RELEASES, files_at, program_at, releases_since
from matchengine.cluster.processes import free_addresses
from missing import require_packages
from protos import generate
from tiers import nightly_but_last

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def examples(tmp_path_factory):
    return files_at(RELEASES[PREVIOUS], tmp_path_factory, "examples")


def run(program, *words, runner=()):
    command = [sys.executable, *runner, program, *words]
    place = {"cwd": program.parent, "env": ENVIRONMENT}
    done = subprocess.run(command, **place, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def test_the_counter(examples):
    # Other tests run at the same time, so it gets ports that are free.
    source, free = (examples / "counter.py").read_text(), {}
    source = re.sub(r"127\.0\.0\.1:\d+", lambda port: free.setdefault(port[0], free_addresses(1)[0]), source)
    (examples / "counter_on_free_ports.py").write_text(source)
    assert re.findall(r"\d+", run(examples / "counter_on_free_ports.py").stdout)[-3:] == ["1", "3", "6"]


def test_the_simulated_counter(examples):
    assert run(examples / "simulated_counter.py").stdout.count("every rule held") == 5


def test_the_word_tracker_and_its_hammer(examples, tmp_path):
    with Exchange(tmp_path) as exchange:
        options = f"--raft_bootstrap --raft_id=a --address={exchange.address}"
        tracker = exchange.start(options, program=[sys.executable, examples / "words.py"])
        hammer = run(examples / "hammer.py", "--addresses", exchange.address, "--count", "30")
        assert "30 words" in hammer.stdout
        assert "negenentwintig" in hammer.stdout
    assert tracker.returncode == 0
    assert "DeprecationWarning" not in (tmp_path / "log").read_text() + hammer.stderr


@pytest.mark.nightly
def test_the_tests_of_the_stop_bot(examples):
    """CI runs today's version of these tests, in test_pytest_plugin.py."""
    require_packages("ccxt")
    assert "10 passed" in run(examples / "test_stop_bot.py", runner=["-m", "pytest"]).stdout


def test_the_web_program_with_a_store(examples, tmp_path):
    web = free_addresses(3)
    options = f"--ports {ports_of(web)} --node-ports {ports_of(free_addresses(3))}"
    program = [sys.executable, examples / "fastapi_store.py"]
    with Exchange(tmp_path) as exchange:
        first, second = (exchange.start(f"{name} {options}", program=program) for name in "ab")
        exchange.until(lambda: get(web[0], "/settings/colour?value=red", "PUT")[0] == 200, first)
        exchange.until(lambda: get(web[1], "/settings/colour") == (200, '"red"'), second)
        exchange.until(lambda: get(web[1], "/leader")[1] in ('"a"', '"b"'), second)


def test_the_first_order(examples):
    require_packages("ccxt")
    venue = 'extends = "binance"\nvenue = { port = 0, web = "127.0.0.1:0" }\n'
    (examples / "crypto.toml").write_text(venue)
    with Exchange(examples) as exchange:
        exchange.up("crypto.toml")
        must(exchange.call("deposit 2 BTC 1"))
        must(exchange.call("submit BTCUSDT sell 0.1 60000 --account 2"))
        assert run(examples / "first_order.py", f"http://{exchange.web}").stdout.startswith("bought 0.01 BTC at ")


def test_the_bank_and_its_teller(examples, tmp_path):
    generate(examples / "bank" / "bank.proto", tmp_path)
    free = dict(zip("123", free_addresses(3), strict=True))
    for name in ("bank.py", "teller.py"):
        source = (examples / "bank" / name).read_text()
        (tmp_path / name).write_text(re.sub(r"127\.0\.0\.1:700(\d)", lambda port: free[port[1]], source))
    with (tmp_path / "reports").open("ab") as reports, Exchange(tmp_path) as exchange:
        for name in "abc":
            exchange.start(name, program=[sys.executable, "bank.py"], stdout=reports)
        assert run(tmp_path / "teller.py").stdout == "alice has 1000 cents\n"
    assert "leads, and the bank holds" in (tmp_path / "reports").read_text()


def test_the_ledger_in_sqlite(examples):
    (address,) = free_addresses(1)
    assert [run(examples / "sqlite_ledger.py", address).stdout for _ in range(2)] == ["100\n", "200\n"]


#: The caller's token and the path of each request.  Bob pays 2.40 for four shares, and wins 4.00.
BET_ON_RAIN = [
    ("alice", "/me"),
    ("bob", "/me"),
    ("operator", "/deposits/wire-17?account=1&amount=100"),
    ("operator", "/deposits/wire-52?account=2&amount=100"),
    ("operator", "/markets/RAIN"),
    ("alice", "/markets/RAIN/pairs/p1?quantity=10"),
    ("alice", "/orders/a1?symbol=RAIN-YES&side=sell&quantity=10&price=0.60"),
    ("bob", "/orders/b1?symbol=RAIN-YES&side=buy&quantity=4&price=0.60"),
    ("operator", "/markets/RAIN/winner/YES"),
]


def test_the_marketplace(examples, tmp_path):
    web, *nodes = free_addresses(4)
    options = f"--port {ports_of([web])} --node-ports {ports_of(nodes)}"
    with Exchange(tmp_path) as exchange:
        market = exchange.start(options, program=[sys.executable, examples / "marketplace" / "run.py"])

        def call(token, method, path):
            responses = []

            def is_answered():
                responses.append(get(web, path, method, token=token))
                return responses[-1][0] != 503  # a busy machine can cause that, and the request is safe to repeat

            exchange.until(is_answered, market)
            status, body = responses[-1]
            assert status < 300, body
            return body

        for token, path in BET_ON_RAIN:
            call(token, "PUT", path)
        assert json.loads(call("bob", "GET", "/balances"))["USD"]["free"] == "101.60"
        market.send_signal(signal.SIGINT)
        assert market.wait(TIMEOUT_S) == 0


def test_the_market_on_flask(examples, tmp_path):
    require_packages("flask")
    with Exchange(tmp_path) as exchange:
        exchange.start_node("--id a --data-dir a --bootstrap")
        must(exchange.call("asset add GOLD --decimals 0"))
        must(exchange.call("asset add SWORD --decimals 0"))
        must(exchange.call("instrument add SWORD --tick 1 --lot 1 --base SWORD --quote GOLD"))
        must(exchange.call("deposit 1 SWORD 5"))
        must(exchange.call("deposit 2 GOLD 100"))
        flask = ["env", f"MATCHENGINE_ADDRESSES={exchange.address}", sys.executable, "-m", "flask"]
        server = exchange.start(f"--app {examples / 'flask_market.py'} run --port {ports_of([exchange.web])}", flask)

        def call(method, path):
            responses = []

            def is_answered():
                responses.append(get(exchange.web, path, method))
                return responses[-1][0] != 503

            exchange.until(is_answered, server)
            return json.loads(responses[-1][1])

        terms = "symbol=SWORD&quantity=1&price=25"
        assert call("PUT", f"/accounts/1/orders/offer/sell?{terms}") == {"filled": "0"}
        for _ in range(2):
            assert call("PUT", f"/accounts/2/orders/bid/buy?{terms}") == {"filled": "1"}
        assert call("GET", "/accounts/2/balances") == {"GOLD": "75", "SWORD": "1"}


def ports_of(addresses):
    return " ".join(address.partition(":")[2] for address in addresses)


EVERYDAY = [kind.__name__ for kind in everyday_machines.MACHINES]
#: 0.4.0 would change the other states in a snapshot, and 0.5.0 would stop there, so they only write their logs.
EXACT_SNAPSHOTS = {
    "0.4.0": [],
    "0.5.0": ["IntegersAmongFloats", "SumOfNoDecimals"],
    **dict.fromkeys(releases_since("0.6.0"), EVERYDAY),
}


def everyday_responses(directory, first, last, with_snapshot=(), sources=None):
    environment = ENVIRONMENT | ({"PYTHONPATH": str(sources)} if sources else {})
    command = [sys.executable, everyday_machines.__file__, directory, str(first), str(last), *with_snapshot]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.parametrize("version", nightly_but_last(EXACT_SNAPSHOTS))
def test_everyday_states_continue_through_a_snapshot_and_a_restart(version, tmp_path, tmp_path_factory):
    assert len(EVERYDAY) == 20
    runs = [
        everyday_responses(tmp_path, 0, 3, EXACT_SNAPSHOTS[version], program_at(RELEASES[version], tmp_path_factory)),
        everyday_responses(tmp_path, 3, 7, EVERYDAY),
        everyday_responses(tmp_path, 7, 9),
    ]
    for kind in everyday_machines.MACHINES:
        plain = kind()
        responses = [response for run in runs for response in run[kind.__name__]]
        assert responses == [plain.execute(number) for number in range(9)]


@pytest.mark.nightly
def test_everyday_states_in_snapshots_of_0_4_0_continue_as_they_would_there(tmp_path, tmp_path_factory):
    """Such a snapshot has lost the sharing and the classes, so the release itself says what is right."""
    release = program_at(RELEASES["0.4.0"], tmp_path_factory)
    everyday_responses(tmp_path / "old", 0, 3, EVERYDAY, release)
    shutil.copytree(tmp_path / "old", tmp_path / "new")
    expected = everyday_responses(tmp_path / "old", 3, 9, sources=release)
    before = everyday_responses(tmp_path / "new", 3, 7, EVERYDAY)
    after = everyday_responses(tmp_path / "new", 7, 9)
    assert {name: before[name] + after[name] for name in expected} == expected
