"""The archives in stored/: the files that a release has written, and in ``answers.json`` what it answered about them.

Each kind of files has a function that opens them, and yields answers by name.  If it sends new commands to an exchange,
it first yields ``END_OF_READING`` with that exchange.
"""

import json
import os
import tarfile
import tempfile
from functools import cache
from pathlib import Path

from exchange_under_test import Exchange

STORED = Path(__file__).with_name("stored")
END_OF_READING = "end of reading"
#: They tell when something happened, or in which entry of the log.  Only answers about the past keep them.
OF_THE_MOMENT = {"exchange_time", "index", "time", "known_since"}


def without(keys, value):
    """``value`` without ``keys``, at any depth."""
    if isinstance(value, dict):
        return {key: without(keys, each) for key, each in value.items() if key not in keys}
    return [without(keys, each) for each in value] if isinstance(value, list) else value


def answers(ask, exchange):
    """What this program says about the files in the exchange's directory, which it changes."""
    for name, answer in ask(exchange):
        yield name, answer if name.startswith("past: ") else without(OF_THE_MOMENT, answer)


def archive_of(commit):
    return STORED / f"{commit}.tar.xz"


def given_answers(commit):
    """Those of the release, by kind of files and by name."""
    with tarfile.open(archive_of(commit)) as packed:
        file = next(member for member in packed if member.name == "answers.json")
        return json.load(packed.extractfile(file))


@cache
def members_of(commit):
    """Each directory and file of the archive, and the file's bytes without the zeros at their end."""
    with tarfile.open(archive_of(commit)) as packed:
        return [(each, packed.extractfile(each).read().rstrip(b"\0") if each.isfile() else b"") for each in packed]


def unpack(commit, folder):
    """The logs are preallocated, so an archive has up to 290 MiB of zeros.  They become holes in the files."""
    for member, data in members_of(commit):
        path = Path(folder, member.name)
        if member.isdir():
            path.mkdir(exist_ok=True)
        else:
            path.write_bytes(data)
            os.truncate(path, member.size)
        path.chmod(member.mode)
        os.utime(path, (member.mtime, member.mtime))


def pack(commit, folder):
    """A tar file keeps the modes, which git does not."""

    def without_owner(member):
        member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
        return member

    with tarfile.open(archive_of(commit), "w:xz") as packed:
        for path in sorted(folder.iterdir()):
            packed.add(path, path.name, filter=without_owner)


def record(commit, write, kinds):
    """Let this program, which is the release ``commit``, write its files and answer about each of ``kinds``."""
    found = {}
    with tempfile.TemporaryDirectory() as folder:
        write(Path(folder))
        pack(commit, Path(folder))
        for kind, ask in kinds.items():
            with tempfile.TemporaryDirectory() as copy, Exchange(Path(copy)) as exchange:
                unpack(commit, copy)
                found[kind] = {name: answer for name, answer in answers(ask, exchange) if name != END_OF_READING}
        (Path(folder) / "answers.json").write_text(json.dumps(found, indent=1))
        pack(commit, Path(folder))
