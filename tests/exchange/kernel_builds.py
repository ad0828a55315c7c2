"""The engine over both builds of the kernel: compiled, where it is, and plain Python."""

from __future__ import annotations

import importlib
import os
import sys
from contextlib import contextmanager

from plain_kernel import KERNEL, SourceOnly

from matchengine.exchange.matching_engine import IS_COMPILED, MatchingEngine
from matchengine.exchange.recorder import Recorder

ENGINE = "matchengine.exchange.matching_engine"


def uncompiled():
    """The modules of the engine and its kernel as plain Python, by name; those in use stay in use."""
    kept = {name: sys.modules.pop(name) for name in list(sys.modules) if name == ENGINE or name.startswith(KERNEL)}
    sys.meta_path.insert(0, SourceOnly)
    try:
        importlib.import_module(ENGINE)
        return {name: sys.modules.pop(name) for name in list(sys.modules) if name == ENGINE or name.startswith(KERNEL)}
    finally:
        sys.meta_path.remove(SourceOnly)
        sys.modules.update(kept)
        for name, module in kept.items():
            parent, _, attribute = name.rpartition(".")
            setattr(sys.modules[parent], attribute, module)


PLAIN = uncompiled()
PLAIN[ENGINE].MatchingEngine.recorder_class = Recorder


@contextmanager
def limited_work(build, work):
    """Let executions of ``build`` do at most ``work`` commands and fills in one step."""
    module = PLAIN[ENGINE] if build is PLAIN[ENGINE].MatchingEngine else sys.modules[ENGINE]
    kept, module._WORK = module._WORK, work
    try:
        yield
    finally:
        module._WORK = kept


if os.environ.get("MATCHENGINE_REQUIRE_COMPILED") == "1" and (
    not IS_COMPILED or MatchingEngine.recorder_class is Recorder
):
    raise RuntimeError("the kernel or the recorder is not compiled; MATCHENGINE_REQUIRE_COMPILED asks for it")

#: Every build that there is; where the kernel is not compiled, both names would mean the same.
#: The one that nodes use is first: of some long tests, a brief run has only the first case.
BUILDS = ({"compiled": MatchingEngine} if IS_COMPILED else {}) | {"plain": PLAIN[ENGINE].MatchingEngine}
