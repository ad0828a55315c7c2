"""A roster is read as spreadsheets save it, and no change of it gives one person the account or key of another."""

import csv

import pytest

from matchengine import BUY, SELL, InputError, RefusedError
from matchengine.gateways.web.server.keys import issue_key, read_keys
from matchengine.testing import Venue
from matchengine.up.venue_file.roster import read_roster

NAMES = ["Zoë Müller", "李 明"]
FILE = """
instruments.X.tick = "1"
accounts.student = { number = 1, count = 4, roster = "roster.csv", key = true }
operators.teacher = {}
"""


def read(tmp_path, content):
    (path := tmp_path / "roster.csv").write_bytes(content if isinstance(content, bytes) else content.encode())
    return [*read_roster(path, range(1, 4)).people]


@pytest.mark.parametrize(
    "content",
    [
        "name\nZoë Müller\n李 明",
        "\ufeffClass list by name\r\n\r\nNr;Student Name;Mail\r\n1; Zoe\u0308\u00a0 Müller ;z@x\r\n;;\r\n2;李 明;\r\n",
        "Last name\tFirst name\nMüller\tZoë\n明\t李\n".encode("utf-16"),
        "Name,Surname\nZoë,Müller\n李,明\n",
        "Name,Surname\nZoë Müller,Müller\n李 明,明\n",
        "Name;Vorname\nMüller;Zoë\n明;李\n",
        "Nachname;Vorname\nMüller;Zoë\n明;李\n",
        'Student,ID,Quiz\n    Points Possible,,10\nZoë Müller,1,9\n李 明,2,8\n"Student, Test",3,\n',
        '"Surname","First Name","Price"\n"Müller","Zoë",1\n"明","李",2\n',
    ],
)
def test_a_roster_is_read_as_it_was_saved(tmp_path, content):
    assert read(tmp_path, content) == NAMES


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("Zoë Müller\n李明\n", "there is no column name"),
        ("name\n", "no name below the header"),
        ("name\nZoë\n".encode("cp1252"), "line 2: the byte 0xeb is not UTF-8"),
        ("name\nAnn\n??\n", "line 3: .* has lost letters"),
        ("name\nAnn Lee\nann  lee\n", "line 3: ann lee is also in line 2"),
        ("name,mail\n,a@x\n", "line 2: this row has no name"),
        ("name,points\nAnn,1\nTotal:,1\n", "line 3: this row has no name"),
        ("name\nO'Brien\nO\u2019Brien\n", "is also in line 2"),
        ("name,account\nA,1\nB,1\n", "line 3: account 1 is also in line 2"),
        ("name,account\nA,4\n", "is not an integer from 1 to 3"),
        ("name\nA\nB\nC\nD\n", "4 names for 3 accounts"),
    ],
)
def test_a_mistake_in_a_roster_is_named(tmp_path, content, cause):
    with pytest.raises(InputError, match=cause):
        read(tmp_path, content)


@pytest.mark.parametrize(
    "column", ["Surname", "Vorname", "First Name", "Middle name", "Prénom", "Apellidos", "Last", "Account no."]
)
@pytest.mark.parametrize("known", ["Name", "Student", "Full name"])
def test_a_column_that_looks_needed_is_read_or_named(tmp_path, known, column):
    (path := tmp_path / "roster.csv").write_text(f"{known},{column},Mail\nAnn,Lee,a@x\n", "utf-8")
    roster = read_roster(path, range(1, 4))
    (name,) = roster.people
    assert ("Lee" in name) != (column in "".join(roster.notes))


def handed_out(directory, roster):
    """Start the venue with a roster; returns the account and the key of each name in keys.csv."""
    (directory / "roster.csv").write_text(roster)
    (directory / "venue.toml").write_text(FILE)
    with Venue(directory / "venue.toml", directory=directory / "data") as venue:
        table = (venue.directory / "keys.csv").read_text("utf-8-sig").splitlines()
    return {row["name"]: (int(row["account"]), row["key"]) for row in csv.DictReader(table)}


@pytest.mark.ci
def test_people_keep_their_accounts_and_have_a_key_while_they_are_in_the_roster(tmp_path):
    first = handed_out(tmp_path, "name\nZoë Müller\n李明\n")
    assert [*first] == ["Zoë Müller", "李明", "student03", "student04"], "and no operator"
    second = handed_out(tmp_path, "name\n=Ann\n李明\n")
    assert (second["'=Ann"], second["李明"]) == (first["student03"], first["李明"])
    assert "Zoë Müller" not in second
    assert 1 not in {each.account for each in read_keys(tmp_path / "data/web-keys.json")}
    assert "Zoë Müller" not in handed_out(tmp_path, "name\n=Ann\n李明\n")
    account, key = handed_out(tmp_path, "name\n=Ann\n李明\nZoë Müller\n")["Zoë Müller"]
    assert account == 1
    assert key != first["Zoë Müller"][1]
    with pytest.raises(RefusedError, match="Bob cannot get account 1 of Zoë Müller"):
        handed_out(tmp_path, "name,account\nBob,1\n")


@pytest.mark.ci
def test_an_account_that_somebody_has_used_goes_only_to_the_name_that_asks_for_it(tmp_path):
    with Venue(FILE.replace('roster = "roster.csv", ', ""), directory=tmp_path / "data") as venue:
        for name in ("student01", "student02"):
            venue.client(name).new_order("X", BUY, "1", "1", cl_ord_id=1)
    found = handed_out(tmp_path, "name,account\nAnn,\nBob,2\n")
    assert (found["Ann"][0], found["Bob"][0]) == (3, 2)


@pytest.mark.ci
def test_an_account_with_the_key_of_another_trader_is_not_given_away(tmp_path):
    handed_out(tmp_path, "name\nAnn\n")
    issue_key(tmp_path / "data/web-keys.json", 2, "tom")
    assert handed_out(tmp_path, "name\nAnn\nBob\n")["Bob"][0] == 3


@pytest.mark.ci
def test_an_account_that_has_traded_only_a_contract_is_used_too(tmp_path):
    with Venue(FILE.replace('roster = "roster.csv", ', ""), directory=tmp_path / "data") as venue:
        student = venue.client("student01")
        student.add_asset("USDT", 8)
        student.list_contract("X-PERP", "1", "1", asset="USDT", fund_account=99)
        student.set_exempt([1])
        for side in BUY, SELL:
            student.new_order("X-PERP", side, "1", "100", cl_ord_id=side)
    assert handed_out(tmp_path, "name\nAnn\n")["Ann"][0] == 2


def test_an_account_with_only_the_column_name_stays_with_its_person(tmp_path):
    first = handed_out(tmp_path, "name\nAnn\nBob\n")
    second = handed_out(tmp_path, "name,surname\nBob,Ray\nAnn,Lee\n")
    assert second["Ann Lee"] == first["Ann"]
    assert second["Bob Ray"] == first["Bob"]


def test_the_start_tells_what_it_has_left_out_of_a_roster(tmp_path, caplog):
    caplog.set_level("INFO", "matchengine")
    handed_out(tmp_path, "Student,Nickname\nPoints Possible,\nAnn,A\n")
    assert caplog.text.count("Nickname") == caplog.text.count("Points Possible") == 1
