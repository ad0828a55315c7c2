"""After a crash at any call, in whatever state it leaves the disk, the stores have all that they had acknowledged."""

import re

import msgspec
import pytest
from crash_bugs import BUGS, LOSSES
from crash_explorer import CrashError, Effort, Explorer
from crash_workloads import WORKLOADS, random_life
from version_1 import directory_1, version_1

from tiers import nightly

pytestmark = pytest.mark.ci

EFFORT = Effort(states=512, recoveries=6, kills=4)
FURTHER = Effort(states=2000, recoveries=3, kills=2)
SEARCH = Effort(states=64, recoveries=1, kills=1)

each_effort = pytest.mark.parametrize("effort", [EFFORT, *nightly([FURTHER])], ids=lambda effort: effort.states)


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch):
    """A snapshot of several chunks and syncs must not need megabytes."""
    monkeypatch.setattr("matchengine.replication.storage.snapshot_file.CHUNK_BYTES", 600)
    monkeypatch.setattr("matchengine.replication.storage.snapshot_file._SYNC_BYTES", 1000)


@each_effort
@pytest.mark.parametrize("name", WORKLOADS)
def test_every_crash_of_a_workload_is_survived(name, effort, record_property):
    explorer = Explorer(name, effort)
    explorer.power_losses(WORKLOADS[name])
    explorer.kills(WORKLOADS[name])
    record_property("counted", str(explorer.counts))


def crash_random_life(seed, effort):
    explorer = Explorer(f"random life {seed}", effort)
    explorer.power_losses(random_life(seed))
    explorer.kills(random_life(seed))
    return explorer.counts


def test_every_crash_of_a_random_life_is_survived(record_property):
    record_property("counted", str(crash_random_life(0, EFFORT)))


@pytest.mark.nightly
def test_every_crash_of_a_fresh_random_life_is_survived(search):
    for seed in search(seconds=120, at_least=4):
        crash_random_life(seed, FURTHER)


@each_effort
@pytest.mark.parametrize(
    ("name", "program"),
    [
        ("append", version_1),
        ("append over segments", version_1),
        ("truncate over segments", version_1),
        ("snapshot install", version_1),
        ("creation", directory_1),
        ("stable store", directory_1),
        ("append", directory_1),
        ("snapshot install", directory_1),
    ],
)
def test_every_crash_before_and_during_an_upgrade_is_survived(name, program, effort, record_property):
    """The files are those of an older program; the next process upgrades them, and loses its power at every call."""
    # Here the recovery is what counts.
    explorer = Explorer(f"{name}, upgraded", msgspec.structs.replace(effort, recoveries=effort.recoveries // 3))
    explorer.power_losses(WORKLOADS[name], program)
    assert explorer.counts.recoveries
    record_property("counted", str(explorer.counts))


def test_an_upgrade_in_place_is_found(monkeypatch):
    BUGS["truncation in place"][0](monkeypatch)
    with pytest.raises(CrashError, match="log-end says"):
        Explorer("upgraded in place", SEARCH).power_losses(WORKLOADS["append"], version_1)


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug, monkeypatch, record_property):
    plant, names, complaint = BUGS[bug]
    plant(monkeypatch)
    find(names, (Explorer.power_losses, Explorer.kills), complaint, record_property)


@pytest.mark.parametrize("bug", LOSSES)
def test_a_planted_bug_that_hides_a_loss_is_found(bug, monkeypatch, record_property):
    plant, names, complaint = LOSSES[bug]
    plant(monkeypatch)
    find(names, (Explorer.losses,), complaint, record_property)


def find(names, ways, complaint, record_property):
    tried = 0
    for way in ways:
        for name in names:
            explorer = Explorer(name, SEARCH)
            try:
                way(explorer, WORKLOADS[name])
            except CrashError as failure:
                if not re.search(complaint, str(failure)):
                    raise
                tried += explorer.counts.tried
                record_property("found", f"found after {tried:,} states, {failure.headline}")
                return
            tried += explorer.counts.tried
    pytest.fail(f"not found in {tried} states")
