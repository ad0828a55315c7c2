"""A venue whose directory is at an older feature level says so, and leaves the level as it is."""

import pytest
from msgspec.structs import replace

from matchengine import RefusedError
from matchengine.bot_testing.embedded.venue import open_test_venue
from matchengine.replication.client.admin import at_leader
from matchengine.replication.contracts.levels import Levels
from matchengine.up.flows import past
from matchengine.up.flows.node_access import OnlyVoter
from matchengine.up.venue_file.reading import read_venue


async def start(path):
    """The warnings of a start, the node's address, and the level in force afterwards."""
    events = []
    async with open_test_venue(read_venue(path), events.append) as venue:
        levels = (await at_leader(venue.address, "", lambda admin, leader: admin.upgrade(leader, dry_run=True))).before
    warnings = [event.text for event in events if event.event == "warning"]
    return warnings, venue.address, Levels(levels.library, levels.machine)


@pytest.fixture
def path(tmp_path):
    path = tmp_path / "venue.toml"
    path.write_text('[venue]\ntest = true\nport = 0\nweb = "127.0.0.1:0"\n[instruments.ACME]\n')
    return path


async def test_an_older_level_is_named_in_one_line_with_the_command_that_raises_it(path, monkeypatch):
    older = Levels(4, 7)
    with monkeypatch.context() as patch:
        patch.setattr(
            past,
            "OnlyVoter",
            lambda config, *rest, **options: OnlyVoter(replace(config, feature_level=older), *rest, **options),
        )
        await start(path)
    (warning,), address, level = await start(path)
    assert "is at feature level 4.7" in warning
    assert f"`matchengine cluster upgrade --addresses {address}`" in warning
    assert ("\n" in warning, level) == (False, older)


async def test_a_contract_at_an_older_level_stops_the_start_with_the_remedy(path, monkeypatch):
    older = Levels(6, 9)
    monkeypatch.setattr(
        past,
        "OnlyVoter",
        lambda config, *rest, **options: OnlyVoter(replace(config, feature_level=older), *rest, **options),
    )
    path.write_text(path.read_text() + '[assets.USDT]\ndecimals = 8\n[contracts.AUSDT]\ntick = "1"\nlot = "1"\n')
    with pytest.raises(RefusedError, match=r"contracts need machine level 10, and the cluster is at 9; .* upgrade`"):
        await start(path)


async def test_a_new_directory_gets_no_warning(path):
    assert (await start(path))[0] == []
