"""The references of the documentation site say what the program does."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

import pytest

from matchengine.cli.main import COMMANDS, app

PAGES = runpy.run_path(str(Path(__file__).resolve().parents[2] / "docs" / "site_pages.py"))


def test_the_configuration_has_the_settings_that_a_file_may_have(capsys):
    app("node --id a --data-dir d --profile fast --print-config", result_action="return_value")
    printed = re.findall(r"^(\w+) = ", capsys.readouterr().out, re.MULTILINE)
    described = re.findall(r"^\| `(\w+)` \| .+ \| [\w`].*\. \|$", PAGES["configuration"](), re.MULTILINE)
    assert sorted(described) == sorted(printed)


def test_every_command_is_described():
    text = PAGES["command_line"]()
    assert [name for name in app if not name.startswith("-") and f"\n## matchengine {name}\n" not in text] == []
    assert [title for title in COMMANDS if f"\n**{title}**:\n" not in text] == []


def test_variables_have_the_names_that_the_program_reads(monkeypatch):
    named = re.findall(r"--listen STR`.*\[env: (\w+)\]", PAGES["command_line"]())
    assert len(named) == 1
    monkeypatch.setenv(named[0], "nowhere")
    with pytest.raises(ValueError, match="nowhere"):
        app("node --id a --data-dir d --print-config", result_action="return_value", exit_on_error=False)
