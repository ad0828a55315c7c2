"""``cluster status`` announces a lifetime limit before it is reached."""

from matchengine.cli.main import main
from matchengine.testing import Venue
from matchengine.venue.server import lifetime_limits


def test_the_status_names_a_limit_from_80_percent_on_and_counts_delisted_instruments(monkeypatch, capsys):
    monkeypatch.setattr(lifetime_limits, "max_instruments", lambda _level: 10)
    with Venue('extends = "binance"') as venue:

        def status(*options):
            assert main(["cluster", "status", "--addresses", venue.address, *options]) == 0
            return capsys.readouterr()

        client = venue.client("alice")
        for _ in range(7 - len(venue.reader("alice").instruments().instruments)):
            client.add_instrument("X", "1", "1")
            client.delist_instrument("X")
        assert "lifetime limit" not in status().out
        client.add_instrument("X", "1", "1")
        line = "lifetime limit: 8 of 10 instruments are used"
        assert line in status().out
        assert line in status("--json").err
