"""What users of the library need is public: every error, every name that the examples use."""

import ast
import inspect
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest
from surface_of_code import PUBLIC

import matchengine

ROOT = Path(__file__).resolve().parents[2]
#: Those that programs import as a whole.
PUBLIC_MODULES = {"data", "sync"}
#: Programs that pages show, by page and number.
SHOWN = {
    f"{page.name}-{number}": source
    for page in (ROOT / "README.md", *sorted(ROOT.glob("docs/*/*.md")))
    for number, source in enumerate(re.findall(r"^```python\n(.*?)^```", page.read_text(), re.DOTALL | re.MULTILINE))
}
GENERATED = ("matchengine.v1.", "matchengine.wire.")
ERROR_ROW = re.compile(r"^\| `(\w+Error)`[^|]* \| ([^|]*) \|", re.MULTILINE)
NOT_EXPORTED = {
    # A node turns these into a status.
    *("IdleConnectionError", "NotFoundError", "OtherClusterError", "UnsupportedError"),
    # These stay inside a gateway.
    *("AboveShareError", "ApiError", "KeyForgottenError", "OutcomeLostError"),
    *("LogonIgnoredError", "LogonRefusedError"),
    *("SessionLostError", "UnknownProfitError"),
    # These stay inside a command.
    *("AnswerError", "ImbalanceError", "NoAnswerError", "PositionMovedError", "TargetAwayError"),
    # These are handled inside a node or a client.
    *("BrokenOffError", "BundleError", "DamageError", "FormatError", "MovedError", "NewerLayoutError"),
    *("NotRegularError", "NotServedError", "TooLateError", "UnservedError", "WireError"),
    # Callers know these by their public base classes.
    *("NodesBusyError", "OverloadError"),
    # Callers know these as Python's own errors: a malformed argument, and a failed assertion.
    *("InvariantError", "MissingValueError"),
}


@pytest.mark.parametrize("module", sorted(PUBLIC))
def test_public_annotations_can_be_evaluated(module):
    """``inspect.signature`` evaluates them, so they must name nothing that only type checkers import."""
    module = import_module(module)
    exported = [getattr(module, name) for name in module.__all__]
    classes = filter(inspect.isclass, exported)
    members = [member for kind in classes for _, member in inspect.getmembers(kind) if is_public(member)]
    signatures = [inspect.signature(each) for each in (*exported, *members) if inspect.isfunction(each)]
    assert signatures


def is_public(function):
    name = getattr(function, "__name__", "")
    return name == "__init__" or not name.startswith("_")


def imported(source):
    """(module, name) of everything that a program imports from this package."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from ((alias.name, "") for alias in node.names if alias.name.startswith("matchengine"))
        elif isinstance(node, ast.ImportFrom) and (node.module or "").startswith("matchengine"):
            yield from ((node.module, alias.name) for alias in node.names)


def private(source):
    """What a program imports that is not public."""
    return [
        f"{module}.{name}"
        for module, name in imported(source)
        if not module.startswith(GENERATED)
        and (
            module not in PUBLIC or (name and name not in import_module(module).__all__ and name not in PUBLIC_MODULES)
        )
    ]


@pytest.mark.parametrize("path", sorted((ROOT / "examples").rglob("*.py")), ids=lambda path: path.name)
def test_examples_use_public_names_only(path):
    assert private(path.read_text()) == []


@pytest.mark.parametrize("source", SHOWN.values(), ids=SHOWN.keys())
def test_pages_use_public_names_only(source):
    assert private(source) == []


def test_modules_that_pages_name_are_public():
    """Those about the inside of the program name files instead."""
    pages = (
        "reference/levels.md",
        "reference/machines.md",
        "guides/library.md",
        "guides/feeds.md",
        "internals/simulator.md",
    )
    text = "".join((ROOT / "docs" / page).read_text() for page in pages)
    named = set(re.findall(r"`(matchengine\.[a-z_.]*[a-z])", text))
    assert named
    assert named <= PUBLIC


@pytest.mark.parametrize(
    "line",
    [
        "import matchengine.replication.raft",
        "from matchengine.replication.raft.types import Entry",
        "from matchengine.service import strict",
    ],
)
def test_a_private_name_would_be_noticed(line):
    assert private(line)


def test_every_public_name_is_there_and_listed():
    for module in map(import_module, sorted(PUBLIC)):
        assert all(getattr(module, name) is not None for name in module.__all__)
    assert set(matchengine.__all__) <= set(dir(matchengine))


def test_every_error_is_public_and_of_one_family():
    errors = import_module("matchengine.errors")
    found = {name for name, value in vars(errors).items() if inspect.isclass(value) and issubclass(value, Exception)}
    assert found <= set(matchengine.__all__)
    assert all(issubclass(getattr(errors, name), matchengine.MatchEngineError) for name in found)


def is_public_error(name):
    return name.endswith("Error") and name in matchengine.__all__


def test_every_error_is_public_unless_it_is_known_to_stay_inside():
    sources = (path.read_text(encoding="utf-8") for path in (ROOT / "src/matchengine").rglob("*.py"))
    defined = {name for source in sources for name in re.findall(r"\nclass ([A-Z]\w*Error)\(", source)}
    assert {name for name in defined if not is_public_error(name)} == NOT_EXPORTED


def test_the_table_of_errors_has_each_public_error_with_its_bases():
    rows = ERROR_ROW.findall((ROOT / "docs/reference/errors.md").read_text(encoding="utf-8"))
    public = [getattr(matchengine, name) for name in filter(is_public_error, matchengine.__all__)]
    expected = [(error.__name__, ", ".join(f"`{base.__name__}`" for base in error.__bases__)) for error in public]
    assert sorted(rows) == sorted(expected)


def test_no_other_page_has_a_table_of_errors():
    """The guide to own services has a table of gRPC statuses."""
    pages = {page.name for page in ROOT.glob("docs/*/*.md") if ERROR_ROW.search(page.read_text(encoding="utf-8"))}
    assert pages == {"errors.md", "own-service.md"}


@pytest.mark.ci
def test_the_core_does_not_bring_grpc_along():
    program = "import sys, matchengine; sys.exit('grpc' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], env={"PYTHONPATH": str(ROOT / "src")}, check=True)
