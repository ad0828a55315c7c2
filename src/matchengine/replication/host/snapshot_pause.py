"""Predicts for how long the next snapshot will pause a node."""

from contextlib import suppress
from typing import Final

from matchengine.replication.contracts.state_machine import Copying, StateMachine
from matchengine.replication.host.measurements import Measurements
from matchengine.replication.machines.sizes import estimate_values, is_small
from matchengine.replication.replica.snapshot_policy import LONG_PAUSE_S
from matchengine.replication.sessions import SessionMachine

#: The approximate time to write, read back and compare one value.  Strings take half as long, dataclasses twice as
#: long.
_PER_VALUE_S: Final = 1e-6


def expected_pause_s(machine: StateMachine, measurements: Measurements) -> float:
    """The expected pause in seconds; 0 for a machine whose snapshots never justify a change of leader."""
    # Without sessions, clients cannot safely retry at a new leader.  The exchange pauses only to copy memory.
    if not isinstance(machine, SessionMachine) or isinstance(machine.inner, Copying):
        return 0.0
    pause_s = measurements.snapshot_pause_ns / 1e9
    if machine.codec is None or not machine.codec.has_checked_snapshots:
        return pause_s
    with suppress(Exception):  # the program's objects may raise anything, and the snapshot will report that
        # The state may have grown since the last snapshot, if there was one at all.
        pause_s = max(pause_s, estimate_values(machine.inner) * _PER_VALUE_S)
        if pause_s >= LONG_PAUSE_S and is_small(machine.inner):
            return 0.0  # the state has shrunk, or the computer was busy
    return pause_s
