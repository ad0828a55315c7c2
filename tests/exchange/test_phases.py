"""The table of phases in docs/reference/auctions.md is that of the code."""

from pathlib import Path

from matchengine.exchange.phases import PHASES
from matchengine.exchange.types import Phase

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/auctions.md"
CROSSING = {Phase.CONTINUOUS: "trade at once", Phase.DELISTED: "none are left"}


def _names(members) -> str:
    return ", ".join(member.name.lower().replace("_", " ") for member in sorted(members)) or "none"


def _table() -> str:
    rows = []
    for phase in sorted(PHASES):
        accepted = PHASES[phase]
        crossing = CROSSING.get(phase, "stay until the next phase")
        times = f"{_names(accepted.times_in_force)} | {_names(accepted.market_times_in_force)}"
        rows.append(f"| {_names([phase])} | {times} | {crossing} |")
    return "\n".join(rows) + "\n"


def test_the_page_shows_the_table():
    assert _table() in PAGE.read_text()


def test_every_phase_is_in_the_table():
    assert set(PHASES) == set(Phase)
