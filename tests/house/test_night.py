"""The parts of the night leave no test out, and a search keeps to its budget and its minimum."""

import re
from collections import Counter
from itertools import count

import pytest
from tests import night
from tests.night import PARTS, ROOT

from searches import VARIABLE, Search


def files_in(paths):
    found = set()
    for path in map(ROOT.joinpath, paths):
        found |= {path} if path.is_file() else set(path.rglob("test_*.py"))
    return found


def test_each_file_of_tests_is_in_exactly_one_part():
    selected = Counter()
    for name in PARTS:
        words = night.selection_of(name)
        ignored = [word.removeprefix("--ignore=") for word in words if word.startswith("--ignore=")]
        selected.update(files_in(word for word in words if word.startswith("tests")) - files_in(ignored))
    assert selected == Counter(files_in(["tests"]))


def test_the_table_names_only_what_exists():
    for part in PARTS.values():
        for pattern in part.paths.split():
            assert list(ROOT.glob(f"tests/{pattern}")), pattern
    for test in night.NOT_ON_THIS_SYSTEM:
        path, function = test.split("::")
        assert f"def {function}(" in (ROOT / "tests" / path).read_text()


@pytest.mark.parametrize("page", ["CONTRIBUTING.md", "docs/internals/testing.md"])
def test_the_pages_name_every_part(page):
    section = (ROOT / page).read_text().partition("parts of the night\n")[2].partition("\n#")[0]
    assert set(PARTS) <= set(re.findall(r"`(\w+)`", section))


@pytest.mark.parametrize(("failing", "part"), [("valgrind", "package"), ("tests/house", "package"), ("fuzz", "memory")])
def test_a_failure_stops_no_other_part(monkeypatch, capsys, failing, part):
    monkeypatch.setattr(night, "succeeds", lambda *command: failing not in command)
    assert night.main([]) == 1
    verdicts = dict(re.findall(r"(\w+) +(passed|FAILED) in", capsys.readouterr().out))
    assert verdicts == dict.fromkeys(PARTS, "passed") | {part: "FAILED"}
    assert night.main(["rules"]) == 0


def test_an_unknown_part_is_refused_with_the_names(capsys):
    with pytest.raises(SystemExit):
        night.main(["rule"])
    assert "'rule' is not one of sim, memory, rules" in capsys.readouterr().err


@pytest.mark.parametrize(("seconds_per_seed", "seeds"), [(1, 10), (100, 3)])
def test_a_search_uses_its_time_and_reaches_its_minimum(monkeypatch, seconds_per_seed, seeds):
    monkeypatch.setenv(VARIABLE, "500")
    tried = []
    told = []
    search = Search(told.append, lambda: len(tried) * seconds_per_seed)
    for seed, expected in zip(search(seconds=10, at_least=3), count(500)):
        assert seed == search.seed == expected
        tried.append(seed)
    assert (len(tried), told) == (seeds, [f"{seeds} seeds from 500 on"])
