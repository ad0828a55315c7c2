"""Which replica a majority outvotes, and which programs can be compared at all."""

from dataclasses import dataclass
from itertools import product

import msgspec
import pytest

from matchengine import Machine
from matchengine.replication.host.outvoting import Point, Verdict, outvoted
from matchengine.replication.host.program_digest import program_digest
from matchengine.replication.sessions import SessionMachine


def history(letters):
    """A checksum for each letter, at the entries from 1 on; a dot is an entry without one."""
    return {Point(at, "state"): letter.encode() for at, letter in enumerate(letters, 1) if letter != "."}


def verdict(own, others, voter_count):
    return outvoted(history(own), dict(zip("bcde", map(history, others), strict=False)), voter_count)


@pytest.mark.parametrize(
    ("own", "others", "voter_count", "at", "majority"),
    [
        ("xyy", ["xxx", "xxx"], 3, 2, "bc"),
        ("yyy", ["x.x", ".xx"], 3, 3, "bc"),
        ("y", ["x", "y", "x", "x"], 5, 1, "bde"),
        ("yy", ["xz", "xx", "xx", "xx"], 5, 1, "cde"),
        pytest.param("y", ["x"], 1, 1, "b", id="a non-voter"),
    ],
)
def test_a_majority_that_agrees_outvotes_a_replica(own, others, voter_count, at, majority):
    assert verdict(own, others, voter_count) == Verdict(Point(at, "state"), tuple(majority))


@pytest.mark.parametrize(
    ("own", "others", "voter_count"),
    [
        pytest.param("xx", ["xx", "xx"], 3, id="all equal"),
        pytest.param("x", ["x", "y"], 3, id="another one differs"),
        pytest.param("x", ["y"], 2, id="two voters"),
        pytest.param("x", ["y"], 3, id="one is down"),
        pytest.param("x", ["y", "z"], 3, id="three states"),
        pytest.param("x", ["y", "y", "x"], 4, id="a tie"),
        pytest.param("x", ["y", "y"], 5, id="a majority only of those that answer"),
        pytest.param("xx", ["y.", ".y"], 3, id="at different entries"),
        pytest.param("x.", ["yy", "yz"], 3, id="the others differ elsewhere"),
    ],
)
def test_anything_less_is_no_proof(own, others, voter_count):
    assert verdict(own, others, voter_count) is None


def test_at_most_one_of_three_voters_is_outvoted_whatever_their_checksums_are():
    histories = ["".join(letters) for letters in product("xy.", repeat=2)]
    counts = {
        sum(verdict(own, others, 3) is not None for own, *others in ((a, b, c), (b, a, c), (c, a, b)))
        for a, b, c in product(histories, repeat=3)
    }
    assert counts == {0, 1}


# --- versions ------------------------------------------------------------------------------


@dataclass
class Item:
    name: str


@dataclass
class Renamed:
    name: str


@dataclass
class Priced:
    name: str
    price: int = 0


class Plain:
    """msgspec describes no union with such a class."""


def digest(command=Item, result=Item, stored=Item, start=0, **namespace):
    fields = [("items", list[stored], []), ("count", int, start)]
    namespace |= {"execute": lambda _self, _command: None, "__orig_bases__": (Machine[command, result],)}
    return program_digest(SessionMachine(msgspec.defstruct("Shop", fields, bases=(Machine,), namespace=namespace)()))


def test_a_version_with_other_types_or_levels_is_another_program():
    versions = [{}, {"command": Priced}, {"result": Priced}, {"stored": Priced}, {"newest_level": 1}]
    assert len({digest(**version) for version in versions}) == len(versions)


def test_names_of_classes_and_start_values_do_not_excuse_a_difference():
    assert digest() == digest(Renamed, Renamed, Renamed) == digest(start=1)


def test_a_machine_with_its_own_snapshots_may_have_fields_of_any_type():
    own = {"stored": Plain | int, "restore": lambda _self, _chunks: None, "copy": None}
    assert digest(**own) == digest(**own) != digest(result=Priced, **own)
