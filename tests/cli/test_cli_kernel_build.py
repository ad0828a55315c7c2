"""What the command line says of the kernel's build, and that an older one than its source is refused."""

import os
from importlib.machinery import EXTENSION_SUFFIXES

import pytest

from matchengine import __version__
from matchengine.cli import kernel_build
from matchengine.cli.main import main
from matchengine.errors import MatchEngineError

SUFFIX = EXTENSION_SUFFIXES[0]


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    """A directory with one module, compiled after it was written, in a checkout."""
    monkeypatch.setattr(kernel_build, "_SETUP", tmp_path / "setup.py")
    (tmp_path / "setup.py").touch()
    (directory := tmp_path / "src" / "kernel").mkdir(parents=True)
    for name, time in (("kernel.pyx", 100), ("orders.pxd", 100), (f"kernel{SUFFIX}", 200), ("kernel.pyi", 300)):
        (directory / name).touch()
        os.utime(directory / name, (time, time))
    return directory


def test_a_kernel_compiled_after_its_source_is_used(checkout):
    assert not kernel_build.is_stale()
    kernel_build.require_fresh()


@pytest.mark.parametrize("name", ["kernel.pyx", "orders.pxd"])
def test_a_source_that_is_newer_is_noticed_and_its_commands_refused(checkout, capsys, name):
    os.utime(checkout / name, (201, 201))
    assert kernel_build.is_stale()
    with pytest.raises(MatchEngineError, match="run make kernel"):
        kernel_build.require_fresh()
    assert main(["replay", "no-such-file", "--format", "flash", "--nodes", "0"]) == 3
    assert capsys.readouterr().err == "matchengine: the compiled kernel is older than its source; run make kernel\n"


def test_a_source_counts_only_if_it_is_compiled(checkout):
    (checkout / "loops.pyx").touch()
    assert not kernel_build.is_stale()
    (checkout / f"loops{SUFFIX}").touch()
    os.utime(checkout / f"loops{SUFFIX}", (400, 400))
    assert kernel_build.is_stale()


def test_python_counts_if_it_is_compiled_with_its_types(checkout):
    (checkout / "orders.py").touch()
    assert not kernel_build.is_stale()
    (checkout / f"orders{SUFFIX}").touch()
    os.utime(checkout / f"orders{SUFFIX}", (400, 400))
    assert kernel_build.is_stale()


@pytest.mark.parametrize(
    ("name", "is_importable"), [("kernel.cpython-310-x86_64-linux-gnu.so", False), ("kernel.abi3.so", True)]
)
def test_only_the_module_that_this_python_imports_counts(checkout, name, is_importable):
    (checkout / name).touch()
    os.utime(checkout / name, (50, 50))
    assert not kernel_build.is_stale()
    (checkout / f"kernel{SUFFIX}").unlink()
    assert kernel_build.is_stale() == is_importable


def test_an_installed_package_is_never_stale(checkout):
    os.utime(checkout / "kernel.pyx", (201, 201))
    kernel_build._SETUP.unlink()
    assert not kernel_build.is_stale()


@pytest.mark.parametrize(("is_compiled", "text"), [(True, "compiled"), (False, "plain Python, which is slow")])
def test_the_version_says_how_the_kernel_was_built(is_compiled, text, monkeypatch, capsys):
    monkeypatch.setattr(kernel_build, "IS_COMPILED", is_compiled)
    main(["--version"])
    assert capsys.readouterr().out.startswith(f"{__version__} (kernel: {text}")


REPLAY = "replay no-such-file --format flash --nodes 0"


@pytest.mark.parametrize(
    ("command", "is_compiled", "times"),
    [
        (REPLAY, True, 0),
        (REPLAY, False, 1),
        pytest.param("demo --seconds 2 --rate 50", False, 1, marks=pytest.mark.ci),
    ],
)
def test_a_command_says_once_that_it_has_the_slow_book(command, is_compiled, times, monkeypatch, capsys):
    monkeypatch.setattr(kernel_build, "IS_COMPILED", is_compiled)
    main(command.split())
    said = capsys.readouterr()
    assert said.err.count("slow order book") == times
    assert "slow order book" not in said.out
