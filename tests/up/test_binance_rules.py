"""`up --binance` and the example `futures` have the fixtures' rules, and `up` says which rules it follows."""

import pytest

from matchengine.cli import up as command
from matchengine.up.venue_file.reading import EXAMPLES, read_venue


def extending(name):
    return read_venue("venue.toml", f'extends = "{name}"')


@pytest.mark.parametrize(("market", "fixture"), [("spot", "binance"), ("futures", "binance_futures")])
def test_one_command_has_the_rules_of_the_fixture_and_keeps_an_edited_file(tmp_path, monkeypatch, market, fixture):
    started = []
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(command, "run_venue", lambda file, *_, **__: started.append(file))
    command.up(binance=market)
    (file,) = started
    assert file.up.strict == extending(fixture).up.strict
    assert file.up.directory.resolve() == (tmp_path / f"binance-{market}-data").resolve()
    assert all(each.flow for each in file.instruments)
    file.path.write_text("assets.EUR.decimals = 2")
    command.up(binance=market)
    assert started[1].assets == {"EUR": 2}


def test_a_file_sets_its_own_rules():
    with pytest.raises(ValueError, match="--binance spot cannot be combined with the file"):
        command.up(EXAMPLES["crypto"], binance="spot")


@pytest.mark.parametrize("name", ["crypto", "futures"])
def test_a_file_that_extends_an_example_is_only_strict(name):
    rules = extending(name).up.strict
    assert (rules.as_binance, rules.is_idempotent, rules.weight_per_minute) == (False, True, 0)
