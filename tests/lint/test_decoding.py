"""A type that may contain a class reaches msgspec only through ``util.decoded_types.prepared``."""

import ast
import builtins
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
DECODING = re.compile(r"msgspec\.(convert|\w+\.decode|\w+\.Decoder)\b")
#: msgspec stores nothing on these, nor on ``msgspec.Raw``.
PLAIN_NAMES = {"Any", "msgspec", *dir(builtins)}


def types_in(call):
    function = ast.unparse(call.func)
    if not DECODING.fullmatch(function):
        return []
    position = 0 if function.endswith("Decoder") else 1
    return [*call.args[position : position + 1], *(each.value for each in call.keywords if each.arg == "type")]


def is_safe(kind):
    names = {node.id for node in ast.walk(kind) if isinstance(node, ast.Name)}
    return names <= PLAIN_NAMES or ast.unparse(kind).startswith("prepared(")


def unprepared_types(source):
    calls = [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call)]
    return [kind for call in calls for kind in types_in(call) if not is_safe(kind)]


def test_every_decoded_class_is_prepared():
    found = []
    for path in (ROOT / "src").rglob("*.py"):
        source = path.read_text(encoding="utf-8")
        if DECODING.search(source) and path.name != "decoded_types.py":
            found += [f"{path.relative_to(ROOT)}:{kind.lineno}" for kind in unprepared_types(source)]
    assert found == []


@pytest.mark.parametrize(
    "line",
    [
        "msgspec.json.decode(text, type=Record)",
        "msgspec.msgpack.decode(data, type=list[Record])",
        "msgspec.json.Decoder(kind, float_hook=str)",
        "msgspec.convert(value, kind)",
    ],
)
def test_an_unprepared_type_is_found(line):
    assert len(unprepared_types(line)) == 1
