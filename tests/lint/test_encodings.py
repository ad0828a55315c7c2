"""The source names the encoding of every text that it reads or writes, because the default on Windows is cp1252.

ruff's rule for this sees a path only where it can infer the type, and it does not look at processes.
"""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
MODE = re.compile(r"[rwxa][bt+]*")
#: What opens a file: the position of its mode, and the mode without that argument.
OPENERS = {
    "open": (1, "r"),
    "fdopen": (1, "r"),
    "makefile": (0, "r"),
    "NamedTemporaryFile": (0, "wb"),
    "TemporaryFile": (0, "wb"),
}
#: A file without one of these has no such call, and parsing all files takes seconds.
HINTS = re.compile(r"open\(|_text\(|text=|universal_newlines|File\(|makefile|FileHandler|TextIOWrapper")


def mode_of(call, position, default):
    """The mode as it is written in a call; empty if the argument is something else."""
    given = [*call.args[position : position + 1], *(each.value for each in call.keywords if each.arg == "mode")]
    if not given:
        return default
    written = str(getattr(given[0], "value", ""))
    return written if MODE.fullmatch(written) else ""


def is_text_mode(mode):
    return bool(mode) and "b" not in mode


def handles_text(call, parent):
    is_method = isinstance(call.func, ast.Attribute)
    name = call.func.attr if is_method else getattr(call.func, "id", "")
    if is_method and name == "open":
        # Clients have an open() as well, but nobody uses its result.
        is_result_used = not isinstance(parent, ast.Await | ast.Expr)
        return is_result_used and is_text_mode(mode_of(call, 0, "r"))
    if name in OPENERS:
        return is_text_mode(mode_of(call, *OPENERS[name]))
    if name in ("read_text", "write_text"):
        return is_method  # the function of util.user_files finds the encoding in the content
    if name in ("run", "Popen", "check_output"):
        return any(each.arg in ("text", "universal_newlines") for each in call.keywords)
    return name in ("TextIOWrapper", "FileHandler")


def calls_without_encoding(source):
    pairs = ((child, parent) for parent in ast.walk(ast.parse(source)) for child in ast.iter_child_nodes(parent))
    calls = [node for node, parent in pairs if isinstance(node, ast.Call) and handles_text(node, parent)]
    return [call for call in calls if "encoding" not in {each.arg for each in call.keywords}]


def test_every_text_has_an_encoding():
    found = []
    for path in [*(ROOT / "src").rglob("*.py"), *(ROOT / "examples").rglob("*.py")]:
        source = path.read_text(encoding="utf-8")
        if HINTS.search(source):
            found += [f"{path.relative_to(ROOT)}:{call.lineno}" for call in calls_without_encoding(source)]
    assert found == []


@pytest.mark.parametrize(
    "line",
    [
        "open(path)",
        "open(path, mode='w')",
        "file = (directory / 'lock').open('a')",
        "file = path.open()",
        "os.fdopen(handle, 'w')",
        "self._path.read_text(errors='replace')",
        "path.write_text(text)",
        "subprocess.run(words, text=True)",
        "tempfile.NamedTemporaryFile('w')",
        "io.TextIOWrapper(stream)",
    ],
)
def test_a_call_without_an_encoding_is_found(line):
    assert HINTS.search(line)
    assert len(calls_without_encoding(line)) == 1
