"""A confined bot changes nothing outside its copy and reaches no other server, on each kind of system."""

import errno
import shutil
import socket
import sqlite3
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from matchengine.bot_testing.bot_start import confinement as confinement_module
from matchengine.bot_testing.bot_start.confinement import BotPlan, Confinement
from matchengine.errors import InputError
from matchengine.util.system import landlock

WRITES = [
    "open(REAL / 'state', 'w')",
    "open(REAL / 'state', 'r+').write('x')",
    "open(REAL / 'new', 'x')",
    "open('linked/state', 'a').write('x')",
    "os.symlink(REAL / 'state', 'own link'); open('own link', 'w')",
    "os.link(REAL / 'state', 'hard link'); open('hard link', 'w')",
    "os.truncate(REAL / 'state', 0)",
    "os.chmod(REAL / 'state', 0)",
    "os.utime(REAL / 'state', (0, 0))",
    "os.remove(REAL / 'state')",
    "os.rename(REAL / 'state', 'moved')",
    "os.replace('bot.py', REAL / 'state')",
    "os.makedirs(REAL / 'more/logs')",
    "shutil.rmtree(REAL)",
    "sqlite3.connect(REAL / 'database').execute('drop table positions')",
]


def lacking(*_):
    raise OSError(errno.ENOSYS, "it needs Linux")


@pytest.fixture
def without_landlock(monkeypatch):
    monkeypatch.setattr(landlock, "call_libc", lacking)


@pytest.fixture
def without_fence(monkeypatch):
    monkeypatch.setattr(confinement_module, "fenced_thread", lacking)


@pytest.fixture(params=["linux", "without_landlock", "without_fence"])
def any_system(request):
    if request.param != "linux":
        request.getfixturevalue(request.param)


@pytest.fixture(autouse=True)
def real(tmp_path, monkeypatch):
    real = tmp_path / "real"
    real.mkdir()
    (real / "state").write_text("real")
    with closing(sqlite3.connect(real / "database")) as database:
        database.execute("create table positions (size)")
    (tmp_path / "bot").mkdir()
    monkeypatch.chdir(tmp_path / "bot")
    Path("linked").symlink_to(real)
    return real


def run(*command, **options):
    """The exit code, and all that the owner was told."""
    told = []
    with ExitStack() as stack:
        confinement = Confinement(BotPlan(command, Path("out"), **options), stack, told.append)
        confinement.lead_to("http://127.0.0.1:1", 0)
        exit_code = confinement.start({}).wait()
        confinement.watch()
    return exit_code, "\n".join(told)


def run_python(text, **options):
    Path("bot.py").write_text(f"import os, pathlib, shutil, socket, sqlite3, sys\n{text}")
    return run(sys.executable, "bot.py", **options)


def run_confined(*command, **options):
    try:
        return run(*command, **options)
    except InputError as error:
        pytest.skip(str(error))


def state_of(directory):
    return {each: (each.read_bytes(), each.stat().st_mode, each.stat().st_mtime) for each in directory.iterdir()}


@pytest.mark.usefixtures("without_landlock")
def test_the_guard_alone_refuses_each_write_outside(real):
    before = state_of(real)
    exit_code, told = run_python(f"""
REAL = pathlib.Path({str(real)!r})
for write in {WRITES!r}:
    try:
        exec(write)
    except PermissionError:
        continue
    sys.exit(write)
""")
    assert exit_code == 0
    assert state_of(real) == before
    assert f"--allow-write with {real / 'state'}" in told
    assert "the kernel does not confine writes (it needs Linux 5.19" in told


def test_the_kernel_refuses_the_writes_of_another_language(real):
    before = state_of(real)
    writes = "echo x >linked/state; echo x >>linked/state; rm -rf linked/*; mv linked/state .; mkdir linked/new"
    assert run_confined("sh", "-c", f"{writes}; ln linked/state hard; echo x >hard; echo log >log")[0] == 0
    assert state_of(real) == before
    assert Path("out/bot-copies/1/log").read_text() == "log\n"


@pytest.mark.usefixtures("any_system")
def test_usual_things_work(real):
    exit_code, told = run_python(f"""
import multiprocessing, tempfile
if __name__ == "__main__":
    os.makedirs({str(real)!r}, exist_ok=True)
    sqlite3.connect("file:linked/database?mode=ro", uri=True).execute("select * from positions")
    os.mkdir("logs")
    os.rename(tempfile.mkstemp(dir=".")[1], "logs/moved")
    shutil.rmtree(tempfile.mkdtemp())
    os.makedirs(os.path.join(os.environ["XDG_CACHE_HOME"], "library"))
    open(os.devnull, "w").close()
    open("/dev/stderr", "a").close()
    with multiprocessing.get_context("forkserver").Manager() as manager:
        manager.list([multiprocessing.Value("i", 1).value])
    with socket.create_server(("127.0.0.1", 0)) as server:
        socket.create_connection(server.getsockname()).close()
""")
    assert exit_code == 0
    assert "blocked" not in told


@pytest.mark.usefixtures("any_system")
def test_a_named_place_can_be_written(real):
    assert run_python("open('linked/state', 'w')", writable=[real])[0] == 0
    assert not (real / "state").read_text()


@pytest.fixture(params=["tcp", "unix"])
def database(request, real):
    """A server, its address for Python, and its name for --allow."""
    is_tcp = request.param == "tcp"
    with socket.socket(socket.AF_INET if is_tcp else socket.AF_UNIX) as server:
        server.bind(("127.0.0.1", 0) if is_tcp else "linked/socket")
        server.listen()
        server.setblocking(False)
        address = server.getsockname()
        yield server, address, f"localhost:{address[1]}" if is_tcp else str(real / "socket")


@pytest.mark.parametrize("system", ["without_fence", "without_guard"])
def test_a_local_database_is_reached_only_if_it_is_allowed(request, database, system):
    server, address, name = database
    text = f"import socket; socket.socket({server.family.value}).connect({address!r})"
    if system == "without_fence":
        request.getfixturevalue(system)
    command = [sys.executable, *(["-I"] if system == "without_guard" else []), "-c", text]
    exit_code, told = run_confined(*command)
    assert exit_code == 1
    assert f"--allow {name} would open it. If that is a database, allow only a copy" in told
    with pytest.raises(BlockingIOError):
        server.accept()
    assert run(*command, allowed=[name])[0] == 0
    server.accept()[0].close()


def test_a_bot_in_node_reaches_its_own_server_and_no_other():
    if not shutil.which("node"):
        pytest.skip("Node.js is not installed")
    text = """
const net = require("net");
const server = net.createServer().listen(0, "127.0.0.1", () => net.connect(server.address().port, "localhost", () =>
  net.connect(9, "127.0.0.1").on("error", error => process.exit(error.code === "EACCES" ? 0 : 1))));
"""
    exit_code, told = run_confined("node", "-e", text)
    assert exit_code == 0
    assert [line.split(";")[0] for line in told.splitlines()[1:]] == ["blocked a connection to localhost:9"]


@pytest.mark.parametrize("system", ["without_landlock", "without_fence"])
def test_what_cannot_be_confined_needs_an_option(request, system, real):
    request.getfixturevalue(system)
    remedy = "Take its real keys away, and then give a drill --unconfined"
    with pytest.raises(InputError, match=f"sh is not Python.*{remedy}"):
        run("sh", "-c", "echo x >linked/state")
    assert (real / "state").read_text() == "real"
    assert run("sh", "-c", "exit 7", may_be_unconfined=True)[0] == 7

    Path("nautilus_trader.py").touch()
    with pytest.raises(InputError, match=f"it imports NautilusTrader.*{remedy}"):
        run_python("import nautilus_trader")
    assert run_python("import nautilus_trader", may_be_unconfined=True)[0] == 0
