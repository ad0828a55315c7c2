"""Every command that asks a node can show a certificate."""

import importlib
import inspect
import pkgutil
from annotationlib import Format

import matchengine.cli


def test_every_command_with_addresses_has_the_option_tls():
    modules = [importlib.import_module(f"matchengine.cli.{each.name}") for each in pkgutil.iter_modules(_cli_path())]
    parameters = {
        f"{module.__name__}.{name}": inspect.signature(function, annotation_format=Format.FORWARDREF).parameters
        for module in modules
        for name, function in inspect.getmembers(module, inspect.isfunction)
        if function.__module__ == module.__name__
    }
    asking = {name for name, found in parameters.items() if "addresses" in found}
    assert len(asking) > 20
    assert {name for name in asking if not parameters[name].keys() & {"tls", "channels"}} == set()


def _cli_path():
    return matchengine.cli.__path__
