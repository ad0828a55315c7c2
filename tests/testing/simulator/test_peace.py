"""When the faults are over, nothing goes wrong any more: what was armed and has not struck does not strike."""

import pytest

from matchengine.testing.simulator import Fault, Plan, run, simulation
from matchengine.testing.simulator.host import SimulatedHost
from matchengine.testing.simulator.schedule import Schedule
from tiers import nightly

STRIKES_LATER = (Fault.POWER, Fault.KILL, Fault.SYNC_ERROR, Fault.WRITE_ERROR)


@pytest.mark.ci
@pytest.mark.parametrize("seed", [*range(3), *nightly(range(3, 8))])
def test_no_process_ends_after_the_last_fault(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    ended: list[str] = []
    stop, fell = Schedule.stop, SimulatedHost.fell

    def stop_and_look(self: Schedule) -> None:
        stop(self)
        ended.clear()

    def note(self: SimulatedHost) -> None:
        ended.append(self.id)
        fell(self)

    # The last act of a run restarts a node on purpose.
    monkeypatch.setattr(simulation._Simulation, "_ask_a_restarted_node", lambda _self: None)
    monkeypatch.setattr(Schedule, "stop", stop_and_look)
    monkeypatch.setattr(SimulatedHost, "fell", note)
    assert run(Plan(seed, 2000, faults=STRIKES_LATER)).failure is None
    assert not ended
