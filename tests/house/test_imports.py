"""An import changes nothing for code that does not use the package."""

import json
import os
import subprocess
import sys

import pytest
from docs.python_pages import PUBLIC_MODULES

pytestmark = pytest.mark.ci

MODULES = (*PUBLIC_MODULES, "matchengine.fundings", "pytest_matchengine")

#: Imports the modules in its input, and then prints what the import of each argument changes.
PROGRAM = """
import atexit, decimal, gc, json, locale, logging, os, resource, signal, socket, sys, threading, warnings
from contextlib import suppress
from importlib import import_module

def settings():
    loggers = [logging.root, *logging.root.manager.loggerDict.values()]
    others = [each for each in loggers if isinstance(each, logging.Logger) and not each.name.startswith("matchengine")]
    return {
        "environment": dict(os.environ),
        "signals": [signal.getsignal(number) for number in signal.valid_signals()],
        "collector": (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count(), gc.callbacks[:]),
        "interpreter": (sys.getswitchinterval(), sys.getrecursionlimit(), sys.get_int_max_str_digits(), sys.path[:]),
        "hooks": (sys.excepthook, sys.unraisablehook, threading.excepthook, sys.gettrace(), sys.getprofile()),
        "streams": (sys.stdin, sys.stdout, sys.stderr),
        "process": (os.getcwd(), resource.getrlimit(resource.RLIMIT_NOFILE), locale.setlocale(locale.LC_ALL)),
        "defaults": (repr(decimal.getcontext()), socket.getdefaulttimeout()),
        "threads": threading.enumerate(),
        "root logger": (logging.root.level, logging.root.handlers[:], logging.getLoggerClass()),
        "loggers": [
            (each.name, each.level, each.filters[:], each.handlers[:])
            for each in others
            if each.level or each.filters or each.handlers
        ],
        "warnings": warnings.filters[:],
        "fork hooks": len(fork_hooks),
        "exit hooks": atexit._ncallbacks(),
    }

for name in sys.stdin.read().split():
    with suppress(ImportError):  # some modules are made by the import of another one
        import_module(name)
fork_hooks = []
os.register_at_fork = lambda **hooks: fork_hooks.append(hooks)
changes = []
for name in sys.argv[1:]:
    before = settings()
    if name == "matchengine.fundings":
        import_module("matchengine").fundings
    else:
        exec(f"from {name} import *" if name != "matchengine" else "import matchengine", {})
    changes += [(name, setting) for setting, value in settings().items() if value != before[setting]]
print(json.dumps([changes, [name for name in sys.modules if "matchengine" not in name]]))
"""
#: What the standard library, gRPC and other dependencies change for their own use.
CHANGED_BY_DEPENDENCIES = {"loggers", "warnings", "fork hooks", "exit hooks"}


def import_all(*, after=()):
    """The changes by module, and the names of all other modules that the process has then."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GRPC_")}
    command = [sys.executable, "-c", PROGRAM, *MODULES]
    return json.loads(subprocess.check_output(command, input=" ".join(after), env=environment, text=True))


def test_no_public_module_changes_the_process():
    changes, dependencies = import_all()
    assert "grpc" in dependencies
    assert [(name, setting) for name, setting in changes if setting not in CHANGED_BY_DEPENDENCIES] == []
    own_changes, _ = import_all(after=dependencies)
    assert own_changes == []
