"""The message for a missing extra: when it is given, and the command that it has."""

import sys
from importlib import import_module

import pytest

from matchengine.util import extras
from matchengine.util.extras import MissingExtraError, needs_extra
from matchengine.util.system import command_line


def error_without(monkeypatch, module, extra):
    monkeypatch.setitem(sys.modules, module, None)
    with pytest.raises(ModuleNotFoundError) as raised, needs_extra(extra):
        import_module(module)
    return raised.value


@pytest.mark.parametrize(
    ("extra", "module", "requirement"),
    [
        ("web", "aiohttp", "aiohttp>="),
        ("web", "cryptography.x509", "aiohttp>="),
        ("tls", "cryptography", "cryptography>="),
        ("data", "pyarrow", "pyarrow>="),
        ("kafka", "confluent_kafka", "confluent-kafka>="),
        ("postgres", "psycopg", "psycopg[binary]>="),
    ],
)
def test_a_package_of_an_extra_is_explained(monkeypatch, extra, module, requirement):
    error = error_without(monkeypatch, module, extra)
    assert isinstance(error, MissingExtraError)
    assert error.name == module.partition(".")[0]
    assert str(error).startswith(f"the package {error.name} is missing; this installs the extra {extra}: ")
    assert requirement in str(error)


@pytest.mark.parametrize("module", ["resource", "msgspec", "pyarrow"])
def test_the_extra_is_not_blamed_for_another_module(monkeypatch, module):
    assert not isinstance(error_without(monkeypatch, module, "web"), MissingExtraError)


@pytest.mark.parametrize(
    ("has_pip", "file", "installer"),
    [
        (True, "pyvenv.cfg", [sys.executable, "-m", "pip", "install"]),
        (False, "uv-receipt.toml", ["uv", "pip", "install", "--python", sys.executable]),
        (False, "pipx_metadata.json", ["pipx", "inject", "tool"]),
    ],
)
def test_the_command_uses_what_has_made_the_environment(monkeypatch, tmp_path, has_pip, file, installer):
    environment = tmp_path / "tool"
    environment.mkdir()
    (environment / file).touch()
    monkeypatch.setattr(sys, "prefix", str(environment))
    monkeypatch.setattr(extras, "find_spec", lambda name: has_pip)
    assert f": {command_line(installer)} " in str(error_without(monkeypatch, "pyarrow", "data"))
