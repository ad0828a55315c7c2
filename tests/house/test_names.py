"""One name has one meaning, so that a reader who meets a class does not have to ask which one it is."""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from pathlib import Path

PACKAGE = Path(__file__).resolve().parents[2] / "src" / "matchengine"
TYPE_NAME = re.compile(r"[A-Z][a-z]\w*")
#: One thing in two forms.  Everything else needs a name of its own.
SAME_WITHOUT_ASYNC = {"Client", "ExchangeClient", "ExchangeReader", "MachineClient"}


def places() -> dict[str, set[str]]:
    """The files that define a public class or type, by its name; generated code has the names of the protocol."""
    found = defaultdict(set)
    for path in PACKAGE.rglob("*.py"):
        if path.name.endswith(("_pb2.py", "_pb2_grpc.py")):
            continue
        for node in ast.parse(path.read_text()).body:
            if isinstance(node, ast.ClassDef):
                name = node.name
            elif isinstance(node, ast.AnnAssign) and ast.unparse(node.annotation) == "TypeAlias":
                name = ast.unparse(node.target)
            elif isinstance(node, ast.Assign) and TYPE_NAME.fullmatch(ast.unparse(node.targets[0])):
                name = ast.unparse(node.targets[0])
            else:
                continue
            if not name.startswith("_"):
                found[name].add(str(path.relative_to(PACKAGE)))
    return found


def test_a_class_has_a_name_of_its_own() -> None:
    shared = {name: files for name, files in places().items() if len(files) > 1}
    assert shared.keys() == SAME_WITHOUT_ASYNC
