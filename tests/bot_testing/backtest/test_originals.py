"""Before a bot first changes an earlier file, its original is kept, or else the report names the file."""

import json
import os
import sqlite3
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path, PureWindowsPath

import pytest

from matchengine.bot_testing.backtest import inside, report_files
from matchengine.bot_testing.backtest.inside.file_keeper import place_of_copy
from matchengine.bot_testing.backtest.inside.link import START
from matchengine.bot_testing.backtest.originals import OriginalsStore
from matchengine.bot_testing.bot_start import inside as start_inside

OUTPUT = Path("backtest")
EARLIER = ("a", "b", "dir/a", "dir/deep/a", "backtest/own")
#: Follows the files as a backtest does, without a venue.
PRELUDE = """
import json, os, shutil, sys, types
packages, settings = json.loads(sys.argv[1])
for name, directory in packages.items():
    sys.modules[name] = types.ModuleType(name)
    sys.modules[name].__path__ = [directory]
from clock_inside.file_times import FileTimes
link = types.SimpleNamespace(is_worker=lambda: False)
FileTimes(types.SimpleNamespace(**settings), types.SimpleNamespace(now_ms=0), link).install()
def write(path, mode="w"):
    with open(path, mode) as file:
        file.write("simulated")
"""


@pytest.fixture(autouse=True)
def earlier_files(tmp_path, monkeypatch):
    (tmp_path / "bot").mkdir()
    monkeypatch.chdir(tmp_path / "bot")
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    for name in EARLIER:
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(f"real {name}")


def run(*starts, exit_code=0):
    return unsettled_run(*starts, exit_code=exit_code).settle()


def unsettled_run(*starts, exit_code=0):
    """One backtest, in which the bot starts once with each text."""
    notes = Path(tempfile.mkdtemp())
    # The disk's clock must have ticked since the earlier files were written.
    before_ns = notes.stat().st_mtime_ns
    while notes.stat().st_mtime_ns == before_ns:
        os.utime(notes)
    (notes / "starts").write_bytes(START.pack(notes.stat().st_mtime_ns, 0))
    store = OriginalsStore(OUTPUT, notes)
    packages = {"clock_inside": inside.__path__[0], "matchengine_inside": start_inside.__path__[0]}
    settings = {"starts_file": notes / "starts", "uses_file": notes / "uses", "originals_directory": store.directory}
    settings["waiting_directory"] = store.waiting
    for text in starts:
        command = [sys.executable, "-S", "-c", PRELUDE + text, json.dumps([packages, settings], default=str)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == exit_code, done.stderr
    return store


def contents(originals):
    """The copies by their files' names.  The directory has nothing else."""
    stored = {each for each in Path(originals.directory).rglob("*") if each.is_file()}
    assert stored == {Path(copy) for _, copy in originals.kept}
    return {name: Path(copy).read_text() for name, copy in originals.kept}


def real(*names):
    return {name: f"real {name}" for name in names}


ROTATION = """
import logging.handlers
handler = logging.handlers.RotatingFileHandler("a", backupCount=2)
for _ in range(4):
    handler.doRollover()
"""
CHANGES = {
    "write('a'); write('a'); write('dir/a', 'a'); write(b'b', 'r+')": ("a", "b", "dir/a"),
    "os.truncate('a', 1); os.open('b', os.O_RDWR | os.O_TRUNC)": ("a", "b"),
    "os.utime('a'); write('a')": ("a",),
    "write('new'); os.replace('new', 'a'); os.remove('b')": ("a", "b"),
    "os.replace('a', 'b'); os.rename('b', 'c'); write('c')": ("a", "b"),
    "shutil.rmtree('dir')": ("dir/a", "dir/deep/a"),
    "os.rename('dir', 'moved'); write('moved/a'); shutil.rmtree('moved')": ("dir/a", "dir/deep/a"),
    "shutil.copy2('a', 'dir'); shutil.copy2('a', 'c'); shutil.move('c', 'b')": ("b", "dir/a"),
    "sys.audit('_winapi.CopyFile2', 'a', 'b', 0); os.system('echo > b')": ("b",),
    "os.chdir('dir'); write('a'); write('../backtest/own')": ("dir/a", "backtest/own"),
    "os.symlink('dir/deep', 'link'); write('link/../a'); os.remove('link')": ("dir/a",),
    "os.symlink('a', 'link'); write('link')": ("a",),
    "open('a').read(); open('b', 'r+').close(); write('new'); write('new'); write(os.devnull)": (),
    "import sqlite3; sqlite3.connect('file:new%00', uri=True); shutil.rmtree('', ignore_errors=True)": (),
    "os.open('a', os.O_CREAT); os.open('new', os.O_CREAT); write('new'); os.open('b', os.O_TRUNC)": ("b",),
    ROTATION: ("a",),
}


@pytest.mark.parametrize(("text", "names"), CHANGES.items(), ids=range(len(CHANGES)))
def test_each_kind_of_change_keeps_the_original(text, names):
    originals = run(text)
    assert contents(originals) == real(*names)
    assert originals.lost == ()
    assert (OUTPUT / "originals-1").exists() == bool(names)
    assert not list(Path(tempfile.gettempdir()).glob("matchengine-*"))


def test_a_backtest_that_is_killed_leaves_the_originals_beside_the_report():
    unsettled_run("write('a'); os.remove('dir/a')")
    run("write('a')")
    copies = [each for each in (OUTPUT / "originals-1").rglob("*") if each.is_file()]
    assert sorted(each.read_text() for each in copies) == ["real a", "real dir/a"]


def test_later_starts_and_runs_leave_the_first_copy():
    first = run("write('a')", "shutil.copy2('b', 'a')", "os.remove('a'); write('a')")
    report_files.set_aside(OUTPUT)
    second = run("os.remove('a')")
    assert contents(first) == real("a")
    assert contents(second) == {"a": "simulated"}
    assert (first.directory, second.directory) == ("backtest/originals-1", "backtest/originals-2")


def test_a_change_that_overtakes_a_copy_in_another_process_does_not_spoil_it():
    text = """
import threading
copy = shutil.copyfileobj
def overtaken(source, target):
    shutil.copyfileobj = copy
    if not os.fork():
        thread = threading.Thread(target=write, args="a")
        thread.start()
        thread.join()
        os._exit(0)
    os.wait()
    copy(source, target)
shutil.copyfileobj = overtaken
write("a", "a")
"""
    assert contents(run(text)) == real("a")
    assert Path("a").read_text() == "simulated" * 2


REMOVAL_ONE_BY_ONE = """
for directory, _, names in os.walk("backtest", topdown=False):
    for name in names:
        os.remove(os.path.join(directory, name))
    os.rmdir(directory)
"""
CLEANINGS = {
    "shutil.rmtree('backtest')": ("backtest/own",),
    "shutil.rmtree('backtest'); os.makedirs('backtest')": ("backtest/own",),
    "shutil.rmtree('backtest/originals-1')": (),
    "os.rename('backtest', 'moved'); shutil.rmtree('moved')": ("backtest/own",),
    "import glob\nfor each in glob.glob('**/[ab]', recursive=True): os.remove(each)": ("dir/a", "dir/deep/a"),
    "os.replace('b', copy)": (),
    "os.remove(copy); os.symlink(os.path.abspath('b'), copy)": (),
    "write(copy)": (),
    REMOVAL_ONE_BY_ONE: ("backtest/own",),
}


@pytest.mark.parametrize(("text", "names"), CLEANINGS.items(), ids=range(len(CLEANINGS)))
def test_a_bot_may_clean_away_the_copies_and_none_is_lost(text, names):
    os.utime("a", (1000, 1000))
    first = run("write('a')")
    [(_, copy)] = first.kept
    second = run(f"copy = {copy!r}; os.remove('a'); write('b')\n{text}\nos._exit(9)", exit_code=9)
    assert contents(first) == real("a")
    assert contents(second) == {"a": "simulated", **real("b", *names)}
    assert (second.directory, second.lost) == ("backtest/originals-2", ())
    assert os.stat(first.directory).st_mode & 0o777 == 0o700
    assert os.lstat(copy).st_mtime == 1000


def test_a_copy_that_cannot_be_stored_stays_where_the_report_says():
    originals = run("shutil.rmtree('backtest'); write('backtest')")
    [(name, reason)] = originals.lost
    assert name == "backtest/own"
    assert Path(reason.removeprefix("Not a directory; save it from ")).read_text() == "real backtest/own"


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_a_database_is_kept_with_the_files_that_a_crash_has_left(mode):
    crash = f"""
import os, sqlite3
database = sqlite3.connect("db", isolation_level=None)
database.executescript('''pragma journal_mode = {mode}; pragma cache_size = 1;
    create table orders (id); insert into orders values ('real');
    begin; update orders set id = zeroblob(500000)''')
os._exit(0)
"""
    subprocess.run([sys.executable, "-S", "-c", crash], timeout=60, check=True)
    kept = dict(run("import sqlite3; sqlite3.connect('file:db', uri=True).executescript('drop table orders')").kept)
    assert ("db-wal" if mode == "wal" else "db-journal") in kept
    with closing(sqlite3.connect(kept["db"])) as copy:
        assert copy.execute("select id from orders").fetchall() == [("real",)]


def test_a_database_that_was_only_read_leaves_no_copy():
    with closing(sqlite3.connect("db")) as database:
        database.execute("create table orders (id)")
    assert contents(run("import sqlite3; sqlite3.connect('db').execute('select * from orders')")) == {}


def limit_files(size_bytes):
    return f"import resource; resource.setrlimit(resource.RLIMIT_FSIZE, ({size_bytes}, {size_bytes}))\n"


def test_a_file_for_which_the_disk_has_no_room_is_named_and_has_no_copy():
    for name in ("large", "unchanged"):
        Path(name).write_bytes(bytes(100_000))
    originals = run(limit_files(50_000) + "write('large'); open('unchanged', 'a'); write('a')", "write('large')")
    assert contents(originals) == real("a")
    assert originals.losses() == ["The original of large could not be kept: File too large."]


def test_the_bot_goes_on_if_not_even_a_note_can_be_written():
    run(limit_files(1) + "os.remove('a')")
    assert not Path("a").exists()


def test_a_copy_that_a_crash_has_cut_short_is_made_again():
    crash = "shutil.copyfileobj = lambda source, target: (target.write(b're'), target.flush(), os._exit(0)); write('a')"
    assert contents(run(crash, "write('a')")) == real("a")


def test_other_files_that_cannot_be_kept_are_named():
    Path("link").symlink_to("dir")
    text = """
def unreadable(event, arguments):
    if event == "open" and arguments[1] == "r" and os.path.basename(arguments[0]) == "a":
        raise PermissionError(13, "Permission denied")
sys.addaudithook(unreadable)
os.remove("a")
os.system("echo > b")
os.remove("b")
os.remove("link")
"""
    originals = run(text)
    assert contents(originals) == {}
    assert dict(originals.lost) == {
        "a": "Permission denied",
        "b": "compiled code or another program had written it during the run",
        "link": "it was a link to dir",
    }


def test_odd_names_and_files_elsewhere_are_kept_privately_with_their_dates():
    names = ["two\nlines", "back\\slash: ?", "\udcff", "n" * 255, "settings.py", str(Path.cwd().parent / "a")]
    for name in names:
        Path(name).write_text("key")
        os.utime(name, (1000, 1000))
    originals = run(f"for name in {names!a}: write(name)")
    assert contents(originals) == dict.fromkeys(names, "key")
    assert Path(originals.directory).stat().st_mode & 0o777 == 0o700
    assert {(os.stat(copy).st_mode & 0o777, os.stat(copy).st_mtime) for _, copy in originals.kept} == {(0o600, 1000)}


@pytest.mark.parametrize(
    ("path", "place"),
    [(r"C:\bot\a", r"C\bot\a"), (r"\\?\D:\bot\a", r"D\bot\a"), (r"\\server\share\a", r"server\share\a")],
)
def test_a_drive_of_windows_becomes_a_directory(path, place):
    assert str(place_of_copy(PureWindowsPath(path))) == place
