"""A replica equals a plain object that executed the acknowledged commands, or it stops and names the cause.

After each step, these rules must hold:

- Every node that serves has the state and the results of that object.  Types and the order of dicts count too, and
  nodes with the same classes have the same hash.
- A correct program is never refused or stopped, also after a change that the manual allows.
- Any other program may be refused or stopped, with an error that names the field or the class.  The earlier program
  then finds all its data.
- Nodes refuse another type, or agree with each other.  After a backup and a restore, they all have the converted state.
- A node whose state no snapshot can hold names the field and keeps serving, and the corrected program starts.
"""

import asyncio
from collections import Counter

import pytest
from generated_lives import THEMES, Life

#: Most of a life is waiting for nodes to start and stop.
AT_ONCE = 6
SERVED = ("results", "equal states", "equal hashes", "snapshots", "restarts", "safe upgrades", "members from the log")
CONVERTED = ("changed types", "refused types")
REFUSED = ("refused commands", "refused programs", "refused members", "refused snapshots")
#: These depend on more than the theme, so fresh seeds may miss them.
BY_CHANCE = ("members from a snapshot", "stopped replicas")


async def counts_of(seeds, directory):
    turns = asyncio.Semaphore(AT_ONCE)

    async def live(seed):
        async with turns:
            return await Life(seed, directory / str(seed)).run()

    outcomes = await asyncio.gather(*map(live, seeds), return_exceptions=True)
    if failures := [each for each in outcomes if isinstance(each, BaseException)]:
        raise BaseExceptionGroup(f"{len(failures)} of {len(outcomes)} seeds fail", failures)
    return sum(outcomes, Counter())


@pytest.mark.parametrize(
    ("seed", "outcomes"),
    [
        pytest.param(7, ("refused commands",), id="hasty upgrade"),
        pytest.param(13, ("refused members", "refused programs"), id="inserted member"),
        pytest.param(20, ("snapshots", "members from a snapshot"), id="shared object"),
        pytest.param(26, ("refused snapshots", "equal hashes"), id="wrong annotation"),
        pytest.param(27, CONVERTED, id="int to float"),
        pytest.param(64, CONVERTED, id="decimal under a new name"),
    ],
)
async def test_a_replica_is_right_or_names_the_cause(seed, outcomes, tmp_path):
    counts = await Life(seed, tmp_path).run()
    for outcome in outcomes:
        assert counts[outcome], outcome


@pytest.mark.ci
async def test_the_same_holds_for_each_theme(tmp_path, record_property):
    counts = await counts_of(range(len(THEMES)), tmp_path)
    record_property("counted", ", ".join(f"{count} {outcome}" for outcome, count in sorted(counts.items())))
    for outcome in (*SERVED, *REFUSED, *CONVERTED, *BY_CHANCE):
        assert counts[outcome], outcome


@pytest.mark.nightly
async def test_the_same_holds_on_fresh_seeds(search, tmp_path):
    """Each seed of the search stands for one program of each theme."""
    counts = Counter()
    for seed in search(seconds=120, at_least=2):
        first = seed * len(THEMES)
        counts += await counts_of(range(first, first + len(THEMES)), tmp_path)
    for outcome in (*SERVED, *REFUSED, *CONVERTED):
        assert counts[outcome], outcome
