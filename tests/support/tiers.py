"""The tiers of the tests: how long a test of each may take, and how single cases get into a later tier.

``[0, *nightly(range(1, 20))]`` as the cases of a parametrized test runs all but the first at night.
"""

import zlib
from typing import NamedTuple

import pytest


class Cost(NamedTuple):
    """Seconds that a test takes with its fixtures.  The CPU time includes the processes that it has waited for."""

    cpu_s: float
    elapsed_s: float


#: The elapsed time allows for the other workers on the same processor.
MAX_COSTS = {"quick": Cost(1.5, 10), "ci": Cost(180, 360)}

#: The tests of the HashiCorp backend that each change needs: its contract, an exchange whose nodes have both backends,
#: and a cluster with a node of the Go program.
HASHICORP_IN_CI = (
    "tests/replication/backends/test_backend_contract.py::",
    "tests/integration/test_killed_leader.py::test_a_node_on_hashicorp_raft_takes_binary_order_entry_over",
    "tests/interop/test_old_versions.py::test_ours_is_elected_with_the_vote_of_an_old_version",
)


def tier_of(marks):
    return next((tier for tier in ("nightly", "ci") if tier in marks), "quick")


def is_moved_to_the_night(test_id, marks):
    """The HashiCorp backend seldom changes, and each of its nodes costs a further process."""
    is_about_hashicorp = "hashicorp" in test_id.lower()
    return tier_of(marks) == "ci" and is_about_hashicorp and not test_id.startswith(HASHICORP_IN_CI)


def half_of(test_id):
    """1 or 2.  The tests of a file stay together, because they share fixtures."""
    file, _, _ = test_id.partition("::")
    return 1 + zlib.crc32(file.encode()) % 2


def broken_rule(tier, cost):
    """How a test of this cost breaks the rule of its tier; empty if it does not."""
    limit = MAX_COSTS.get(tier, cost)
    if cost.cpu_s > limit.cpu_s:
        return f"{cost.cpu_s:.1f} s of CPU time, and a {tier} test may take {limit.cpu_s} s"
    if cost.elapsed_s > limit.elapsed_s:
        return f"{cost.elapsed_s:.1f} s, and a {tier} test may take {limit.elapsed_s} s"
    return ""


def ci(cases):
    return _marked(cases, pytest.mark.ci)


def nightly(cases):
    return _marked(cases, pytest.mark.nightly)


def nightly_but_last(cases):
    """Only the last case stays in its tier, such as the newest release."""
    *earlier, last = cases
    return [*nightly(earlier), last]


def _marked(cases, mark):
    """A tuple holds the values of several arguments."""
    return [pytest.param(*(case if isinstance(case, tuple) else [case]), marks=mark) for case in cases]
