"""What users have stored with a release opens, and gives the answers that the release gave."""

import json
import re
import tarfile
from decimal import Decimal

import pytest
from exchange_under_test import Exchange, lines_of, must
from stored_files import STORED, answers, timeless, unpack
from stored_venue import NEXT, PAST, QUESTIONS, start

from git_history import RELEASES, releases_since

pytestmark = pytest.mark.ci


def as_known_to(old, new):
    """``new`` without the keys that were added after ``old``, and without the zeros that fill up Binance's numbers."""
    if isinstance(old, str) and re.fullmatch(r"-?\d+(\.\d+)?", old) and new == f"{Decimal(old):.8f}":
        return old if Decimal(old) == Decimal(new) else new
    if isinstance(old, dict) and isinstance(new, dict):
        return {key: as_known_to(old[key], value) for key, value in new.items() if key in old}
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return list(map(as_known_to, old, new, strict=True))
    return new


def stored_answers():
    """CI opens the newest files."""
    versions = releases_since("0.2.0")
    for version in versions:
        marks = [] if version == versions[-1] else [pytest.mark.nightly]
        release = STORED / f"{RELEASES[version]}.tar.xz"
        with tarfile.open(release) as packed:
            file = next(member for member in packed if member.name == "answers.json")
            for kind, given in json.load(packed.extractfile(file)).items():
                yield pytest.param(release, kind, given, id=f"{RELEASES[version]}-{kind}", marks=marks)


@pytest.mark.parametrize(("release", "kind", "given"), [*stored_answers()])
@pytest.mark.filterwarnings("ignore:.* has no effect:DeprecationWarning")  # the stored settings name every option
def test_stored_files_give_the_answers_of_their_release(release, kind, given, tmp_path, request):
    if "hashicorp" in kind:
        request.getfixturevalue("go_programs")
    unpack(release, tmp_path)
    assert given
    assert as_known_to(given, answers(kind, tmp_path)) == given


@pytest.mark.parametrize("engine", ["matchengine", "hashicorp"])
@pytest.mark.nightly
def test_the_newest_level_changes_no_answer_about_stored_money(engine, tmp_path, request):
    if engine == "hashicorp":
        request.getfixturevalue("go_programs")
    unpack(STORED / "263a4f69.tar.xz", tmp_path)
    with Exchange(tmp_path) as exchange:

        def told():
            return timeless([lines_of(must(exchange.call(f"{line} --json"))) for line in (*PAST, *QUESTIONS)])

        start(exchange, engine)
        before = told()
        assert "it was 4.7" in must(exchange.call("cluster upgrade")).out
        assert told() == before
        # These trade with orders from before, and bust a trade from before.
        assert [exchange.call(line).code for line in NEXT][-2:] == [0, 0]
        must(exchange.run("raftadmin @ snapshot"))
        exchange.node.terminate()
        exchange.node.wait()
        must(exchange.run(f"audit up-{engine}-data/node1"))
