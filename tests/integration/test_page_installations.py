"""Blocks of pages that install the program, each in a fresh copy of this checkout and without compiling the kernel."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from tests.docs.page_blocks import ROOT, run_by
from tests.docs.readme_programs import PROGRAMS, output_of
from uv import find_uv_bin

from matchengine.cluster.processes import free_addresses
from waiting import until
from web_pages import content_at

pytestmark = pytest.mark.ci

COMMIT_ALL = "git init -q && git add . && git -c user.name=reader -c user.email=reader@example.org commit -qm x"
ADDRESS_OF_JUPYTER = re.compile(r"(http://127\.0\.0\.1:\d+)/lab\?(token=\w+)")


@pytest.fixture
def reader(tmp_path):
    """The arguments of a process that begins in the copy, for a reader with an empty home directory."""
    checkout = tmp_path / "matchengine"
    for name in subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines():
        (checkout / name).parent.mkdir(parents=True, exist_ok=True)
        with suppress(FileNotFoundError):  # deleted, and not committed yet
            shutil.copy(ROOT / name, checkout / name)
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "MAKE", "VIRTUAL_ENV"))}
    environment = {
        # pip keeps its settings and its cache.
        "XDG_CONFIG_HOME": str(Path.home() / ".config"),
        "XDG_CACHE_HOME": str(Path.home() / ".cache"),
        **kept,
        "HOME": str(tmp_path),
        "PATH": os.pathsep.join((f"{sys.base_prefix}/bin", os.environ["PATH"])),
        "MATCHENGINE_COMPILE": "0",
        "PIP_COMPILE": "false",
        "PIP_CONSTRAINT": str(checkout / "constraints.txt"),
        "BROWSER": "true",
    }
    return {"cwd": checkout, "env": environment, "stdin": subprocess.DEVNULL, "text": True}


def printed(reader, script, *before):
    done = subprocess.run([*before, "bash", "-euc", script], **reader, capture_output=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_demonstration_runs(reader):
    _, demo, _, _ = run_by(__file__, "README.md")
    lines = printed(reader, demo.text)
    assert set(re.findall("[a-z]+", demo.output)) <= set(re.findall("[a-z]+", lines))
    assert lines.splitlines()[-1] == demo.output.splitlines()[-1]


@pytest.mark.nightly
@pytest.mark.parametrize("source", ["checkout", "wheel", "git"])
def test_the_installation_of_the_readme_runs_the_demonstration_and_the_examples(reader, tmp_path, source):
    install, _, install_for_bots, tests = run_by(__file__, "README.md")
    checkout = reader["cwd"]
    if source == "wheel":
        printed(reader, f"{sys.executable} -m pip wheel --quiet --no-build-isolation --no-deps --wheel-dir dist .")
        (wheel,) = checkout.glob("dist/*.whl")
        requirement = f"{wheel}[web]"
    elif source == "git":
        printed(reader, COMMIT_ALL)
        requirement = f"matchengine[web] @ git+file://localhost{checkout}"
    else:
        requirement = f"{checkout}[web]"
    project = tmp_path / "project"
    project.mkdir()
    in_project = reader | {"cwd": project}
    printed(in_project, install.changed({"/path/to/matchengine[web]": requirement}).text)

    assert "lost 0, doubled 0" in printed(in_project, ".venv/bin/matchengine demo --seconds 2 --rate 200")
    for program in PROGRAMS:
        assert output_of(program, project / ".venv/bin/python", project) == program.output

    (project / "test_bot.py").write_text(tests.text)
    assert " 1 passed in " in printed(in_project, f"source .venv/bin/activate\n{install_for_bots.text}pytest")


def test_an_installation_from_git_starts_an_exchange_at_which_the_bot_buys(reader, tmp_path):
    install, run_bot = run_by(__file__, "docs/guides/install.md")
    checkout = reader["cwd"]
    printed(reader, COMMIT_ALL)
    # The example's ports may be in use here, and its past would take long without the kernel.
    edits = 's/^past.*/past = "1m"/; s/127.0.0.1"/127.0.0.1:0"/; /^.venue.$/a port = 0'
    smaller = f"matchengine init crypto crypto.toml && sed -i '{edits}' crypto.toml"
    sources = {"git+URL": f"git+{checkout.as_uri()}", "--python 3.14": f"--python {sys.executable}"}
    changes = sources | {"matchengine up": f"{smaller}\nexec matchengine up crypto.toml --json"}
    tools = tmp_path / "tools"
    tools.mkdir()
    (tools / "uv").symlink_to(find_uv_bin())
    environment = reader["env"] | {
        "PATH": os.pathsep.join((str(tools), reader["env"]["PATH"])),
        "UV_TOOL_BIN_DIR": str(tools),
        "UV_CONSTRAINT": str(checkout / "constraints.txt"),
    }
    elsewhere = reader | {"cwd": tmp_path, "env": environment}
    with subprocess.Popen(["bash", "-euc", install.changed(changes).text], **elsewhere, stdout=subprocess.PIPE) as up:
        try:
            ready = json.loads(next(line for line in up.stdout if line.startswith("{")))
            bot = {"first_order.py": f"{checkout}/examples/first_order.py http://{ready['web']}"}
            assert printed(elsewhere, run_bot.changed(sources | bot).text).startswith("bought 0.01 BTC at ")
        finally:
            up.terminate()
    assert up.returncode == 0


@pytest.mark.nightly
def test_the_notebook_opens(reader):
    notebook, _ = run_by(__file__, "docs/guides/data.md")
    with subprocess.Popen(["bash", "-c", notebook.text], **reader, stderr=subprocess.PIPE, process_group=0) as shell:
        try:
            found = next(filter(None, (ADDRESS_OF_JUPYTER.search(line) for line in shell.stderr)))
            address = f"{found[1]}/api/contents/notebook.ipynb?{found[2]}"
            assert b"From a cluster to a chart" in until(lambda: content_at(address), "Jupyter listens")
        finally:
            os.killpg(shell.pid, signal.SIGKILL)


#: What a page has started ends with its script.
END_JOBS = "trap 'kill $(jobs -p); wait' EXIT\n"


def moved_to_free_ports(host, ports, *files):
    """Changes the addresses in these files, and returns the changes."""
    changes = dict(zip((f"{host}:{port}" for port in ports), free_addresses(len(ports)), strict=True))
    for file in files:
        file.write_text(re.sub("|".join(changes), lambda found: changes[found[0]], file.read_text()))
    return changes


def test_the_go_examples_session_runs_after_the_installation_of_its_page(reader):
    install, session = run_by(__file__, "docs/guides/raft-grpc-example.md")
    changes = moved_to_free_ports("localhost", (50051, 50052, 50053), reader["cwd"] / "examples" / "hammer.py")
    assert "1,999 words" in printed(reader, install.text + END_JOBS + session.changed(changes).text)


def test_the_bank_is_installed_and_survives_its_leader(reader, tmp_path):
    install, session = run_by(__file__, "docs/guides/own-service.md")
    checkout = reader["cwd"]
    moved_to_free_ports("127.0.0.1", (7001, 7002, 7003), *checkout.glob("examples/bank/*.py"))
    project = tmp_path / "project"
    project.mkdir()
    script = install.changed({"/path/to/matchengine": str(checkout)}).text + END_JOBS + session.text
    assert printed(reader | {"cwd": project}, script).splitlines()[-1] == session.output.splitlines()[-1]


def test_the_commands_for_contributors_change_nothing_in_a_clean_checkout(reader):
    """They use the environment of this test.  ``.ci/run`` has run the checks already, which take minutes."""
    (block,) = run_by(__file__, "CONTRIBUTING.md")
    block = block.changed(
        {
            "make check ": "make check --dry-run ",
            "make test  ": "make test TESTS=tests/exchange/test_days.py WORKERS=0 ",
        }
    )
    installed = f"mkdir .venv; ln -s {sys.prefix}/* .venv; touch .venv/.runnable .venv/.installed"
    assert " passed in " in printed(reader, f"{installed}; git init -q; git add .\n{block.text}git diff --exit-code")


@pytest.mark.nightly
def test_the_commands_are_installed_into_the_home_directory(reader, tmp_path):
    (install,) = run_by(__file__, "docs/guides/tutorial.md")
    found = printed(reader, f"{install.text}matchengine --version\ncommand -v matchengine")
    assert found.splitlines()[-1] == str(tmp_path / ".local" / "bin" / "matchengine")


@pytest.mark.nightly
def test_the_library_and_its_tables_are_installed_into_an_environment(reader):
    (library,), (_, tables) = run_by(__file__, "docs/guides/library.md"), run_by(__file__, "docs/guides/data.md")
    printed(reader, f"{library.text}python -c 'from matchengine import Machine, Node'")
    printed(reader, f"{tables.text}python -c 'import matchengine.data, pandas'")
