"""The copy of a bot's directory has what the bot needs, and leads no write to the original."""

import os
import stat
from pathlib import Path

import pytest

from matchengine.bot_testing.bot_start import directory_copy
from matchengine.bot_testing.bot_start.directory_copy import DirectoryCopy
from matchengine.errors import InputError


@pytest.fixture(autouse=True)
def bot(tmp_path, monkeypatch):
    write(tmp_path, "bot/bot.py", "bot/data/state", "bot/.venv/pyvenv.cfg", "bot/.venv/bin/python", "shared/prices")
    monkeypatch.chdir(tmp_path / "bot")
    return tmp_path / "bot"


def write(directory, *names):
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text("real")


def copy(*writable, output="out"):
    return DirectoryCopy(Path.cwd(), Path(output), [Path(each).resolve() for each in writable])


def files_in(directory):
    return {str(each.relative_to(directory)) for each in directory.rglob("*") if not each.is_dir()}


@pytest.mark.parametrize("output", ["out", ".", "data"])
def test_each_run_has_the_same_files_without_environments_and_earlier_outputs(bot, output):
    write(bot, ".git/HEAD", "node_modules/ccxt/index.js", "target/CACHEDIR.TAG")
    os.mkfifo("commands")
    first = copy(output=output).path
    write(bot / output, "report.html", "fills.csv.old")
    second = copy(output=output).path
    assert first != second
    assert files_in(first) == files_in(second) == {"bot.py", "data/state"}
    assert (second / "node_modules/ccxt/index.js").read_text() == "real"


def test_files_keep_their_dates_and_modes_and_the_copy_is_private():
    Path("bot.py").chmod(0o750)
    for name in ("data/state", "data"):
        os.utime(name, (1_700_000_000, 1_700_000_000))
    path = copy().path
    assert {(path / name).stat().st_mtime for name in ("data/state", "data")} == {1_700_000_000}
    assert [stat.S_IMODE(each.stat().st_mode) for each in (path / "bot.py", path.parent)] == [0o750, 0o700]
    assert (path.parent / ".gitignore").read_text() == "*\n"


def test_a_link_leads_into_the_copy_and_a_file_elsewhere_is_copied(bot):
    Path("absolute").symlink_to(bot / "data")
    Path("relative").symlink_to("../bot/data/state")
    Path("elsewhere").symlink_to("../shared/prices")
    Path("circle").symlink_to(".")
    os.link("../shared/prices", "hard")
    path = copy().path
    for name in ("absolute/state", "relative", "elsewhere", "circle/bot.py", "hard"):
        assert (path / name).resolve().is_relative_to(path)
        (path / name).write_text("changed")
    assert {Path(name).read_text() for name in ("data/state", "bot.py", "../shared/prices")} == {"real"}


def test_a_writable_place_is_the_real_one(bot):
    assert (copy("data").path / "data").resolve() == bot / "data"
    assert copy(".").path == bot


@pytest.mark.parametrize(
    ("word", "translated"),
    [
        ("bot.py", "bot.py"),
        ("./bot.py", "./bot.py"),
        ("BTC/USDT", "BTC/USDT"),
        ("--mode=out", "--mode=out"),
        ("{bot}/bot.py", "{copy}/bot.py"),
        ("{bot}", "{copy}"),
        ("--log={bot}/data/new.log", "--log={copy}/data/new.log"),
        ("../bot/data", "{copy}/data"),
        ("../shared/prices", "{bot.parent}/shared/prices"),
        (".venv/bin/python", "{bot}/.venv/bin/python"),
        ("{bot}/.venv/bin/python", "{bot}/.venv/bin/python"),
        ("/api/v3/", "/api/v3/"),
    ],
)
def test_a_path_in_the_command_keeps_its_meaning(bot, word, translated):
    made = copy()
    assert made.translate(word.format(bot=bot)) == translated.format(bot=bot, copy=made.path)


def test_a_large_directory_is_refused_before_anything_is_copied():
    os.truncate("data/state", 2**30)
    with pytest.raises(InputError, match=r"more than 1 GiB, above all in data\. Start the command in the bot's own"):
        copy()
    assert not Path("out").exists()


def test_the_search_ends_at_the_limit_of_files(bot, monkeypatch):
    monkeypatch.setattr(directory_copy, "_MAX_FILES", 10)
    write(bot, *(f"Documents/{number}" for number in range(11)))
    with pytest.raises(InputError, match="more than 10 files, above all in Documents"):
        copy()
