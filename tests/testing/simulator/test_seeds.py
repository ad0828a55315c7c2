"""Every rule holds, and the same seed is the same run."""

import gc
import os
import subprocess
import sys
from functools import cache
from hashlib import sha256
from pathlib import Path

import pytest
from planted import plain
from planted_endings import with_issuer
from planted_money import with_cashier
from planting import like, tiny_logs, with_habits

from matchengine.exchange import redemptions
from matchengine.replication.replica.replica import Replica
from matchengine.testing.simulator import back_office
from matchengine.testing.simulator.faults import Fault
from matchengine.testing.simulator.report import command
from matchengine.testing.simulator.simulation import Plan, run
from tiers import ci, nightly

ROOT = Path(__file__).resolve().parents[3]
#: Of this checkout, also where another one is installed.
SOURCES = str(ROOT / "src")
NEWEST_PYTHON = ROOT / "build/newest/bin/python"
PRINT_TRACE = "from matchengine.testing.simulator import Plan, run; print(*run(Plan(5, 6000), traced=True).trace)"


@pytest.mark.parametrize(("nodes", "seed"), [(3, 1), *ci([(3, 0), (5, 0)])])
def test_every_rule_holds(seed: int, nodes: int) -> None:
    """A few runs that are the same every time; ``make nightly`` has many more."""
    plan = Plan(seed=1000 * nodes + seed, steps=8000, nodes=nodes)
    assert run(plan).failure is None, command(plan)


@pytest.mark.ci
def test_every_rule_holds_while_leaders_refuse_commands(monkeypatch):
    with_habits(like(is_overloaded=True, burst=40, order_entry=0.0))(monkeypatch)
    result = run(Plan(seed=0, steps=8000, nodes=3))
    assert result.failure is None
    assert result.counts["refused for overload"]


@pytest.mark.ci
def test_the_rule_of_money_follows_a_relisting_to_another_fee_account(monkeypatch):
    with_habits(like(plain, with_cashier))(monkeypatch)
    monkeypatch.setattr(back_office, "_RECENT", 10_000)  # so that trades from before a relisting are busted
    result = run(Plan(seed=4, steps=8000, nodes=1, faults=()))
    assert result.failure is None
    assert result.counts["refunds by a later fee account"]


@pytest.mark.ci
def test_every_rule_holds_while_redemptions_span_leaders_and_snapshots(monkeypatch):
    with_habits(like(plain, with_issuer, tiny_logs, think_us=200_000, holders_per_entry=1))(monkeypatch)
    # So that the cancels and the positions take several entries too.
    monkeypatch.setattr(redemptions, "ORDERS_PER_ENTRY", 1)
    monkeypatch.setattr(redemptions, "POSITIONS_PER_ENTRY", 1)
    missing = {
        "payouts by a later leader",
        "restores in a redemption",
        "refused redemptions",
        "repeated redemptions",
        "orders ended by a closing time",
    }
    for seed in range(10):
        result = run(Plan(seed, steps=8000, nodes=3, faults=(Fault.AMBUSH, Fault.KILL, Fault.TRANSFER)))
        assert result.failure is None, f"seed {seed}"
        missing = {case for case in missing if not result.counts.get(case)}
        if not missing:
            break
    assert not missing


@pytest.mark.nightly
@pytest.mark.parametrize("nodes", [0, 3])
def test_every_rule_holds_with_fresh_seeds(search, nodes):
    """With 0, the seed decides the number of nodes."""
    for seed in search(seconds=480, at_least=30):
        plan = Plan(seed=seed, steps=20_000, nodes=nodes)
        assert run(plan).failure is None, command(plan)


@cache
def trace_hash(python: str | Path = sys.executable, hash_seed: str = "0") -> str:
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": SOURCES}
    return sha256(subprocess.check_output([python, "-c", PRINT_TRACE], env=environment)).hexdigest()


@pytest.mark.ci
@pytest.mark.parametrize("hash_seed", ["1", *nightly(["2"])])
def test_a_seed_is_the_same_run_everywhere(hash_seed: str) -> None:
    """Byte for byte, whatever order the interpreter gives to sets of strings."""
    assert trace_hash(hash_seed=hash_seed) == trace_hash()


@pytest.mark.nightly
def test_a_seed_is_the_same_run_on_the_newest_python() -> None:
    if not NEWEST_PYTHON.exists():
        pytest.skip("the newest Python has no environment: tests/install.sh newest-python makes it")
    assert trace_hash(NEWEST_PYTHON) == trace_hash()


@pytest.mark.ci
def test_a_run_that_is_over_leaves_nothing_behind() -> None:
    """Commands are in flight when this run ends; what waits for them must not keep the nodes in memory for ever."""

    def replicas() -> int:
        # What a suspended coroutine touches while it is closed outlives the collection that closes it.
        gc.collect()
        gc.collect()
        return sum(isinstance(each, Replica) for each in gc.get_objects())

    before = replicas()
    run(Plan(seed=4))
    assert replicas() == before
