"""The generated pages say what the program does."""

import inspect
import re
from importlib import import_module
from typing import get_type_hints

import pytest
from tests.docs.page_blocks import ROOT

from docs import python_pages
from docs import reference_pages as pages
from matchengine.cli.main import COMMANDS, app
from matchengine.exchange.types import Reason
from matchengine.gateways.fix.settings_file import SESSION_KEYS
from matchengine.gateways.web.server.strict import MarketFilters
from matchengine.up.venue_file import keys
from matchengine.up.venue_file.model import UpSettings
from matchengine.up.venue_file.reading import read_venue
from matchengine.venue.client.arguments import ASSET_OPTIONS, RuleArguments
from matchengine.venue.trading_days import TradingDays


def test_the_configuration_has_the_settings_that_a_file_may_have(capsys):
    app("node --id a --data-dir d --profile fast --print-config", result_action="return_value")
    printed = re.findall(r"^(\w+) = ", capsys.readouterr().out, re.MULTILINE)
    described = re.findall(r"^\| `(\w+)` \| .+ \| [\w`].*\. \|$", pages.configuration(), re.MULTILINE)
    assert sorted(described) == sorted(printed)


@pytest.mark.ci
def test_every_command_is_described():
    text = pages.command_line()
    assert [name for name in app if not name.startswith("-") and f"\n## matchengine {name}\n" not in text] == []
    assert [title for title in COMMANDS if f"\n**{title}**:\n" not in text] == []


def command_sections(text):
    return re.split(r"^#+ matchengine ", text, flags=re.MULTILINE)


@pytest.mark.ci
def test_a_commands_own_options_and_its_groups_are_those_of_its_help():
    introduction, *sections = command_sections(pages.command_line())
    _, *helps = command_sections(pages.help_texts())
    groups = dict(re.findall(r"^### (\w+)\n([^#]+)", introduction, re.MULTILINE))
    taken = [re.findall(r"\[(\w+)\]\(#\w+\)", section) for section in sections]
    for section, names, help_text in zip(sections, taken, helps, strict=True):
        expanded = section + "".join(groups[name] for name in names)
        assert pages.option_entries(expanded) == pages.option_entries(help_text)
    assert [name for name in pages.OPTION_GROUPS if sum(name in names for names in taken) < 5] == []


@pytest.mark.parametrize("own", ["* `--b`: B. *[default: 2]*\n", "* `--b`: B.\n    And more.\n", ""])
def test_a_command_that_differs_from_a_group_keeps_its_options(own):
    groups = {"Pair": ["* `--a`: A.\n", "* `--b`: B.\n"], "Single": ["* `--c`: C.\n"]}
    kept = f"**Parameters**:\n\n* `--a`: A.\n{own}"
    assert pages.with_groups(f"{kept}* `--c`: C.\n\n", groups) == f"{kept}\n**Common options**: [Single](#single)\n\n"


def test_each_usage_line_begins_with_its_command_and_has_only_its_options():
    page = (ROOT / "docs/generated/commands.md").read_text(encoding="utf-8")
    usages = re.findall(r"^#+ (matchengine .+)\n+```console\n(.+)$", page, re.MULTILINE)
    assert len(usages) > 100
    for command, usage in usages:
        assert re.fullmatch(rf"{command}( --[a-z-]+| [^-a-z ]\S*)*", usage)


@pytest.mark.ci
def test_variables_have_the_names_that_the_program_reads(monkeypatch):
    named = re.findall(r"--listen STR`.*\[env: (\w+)\]", pages.command_line())
    assert len(named) == 1
    monkeypatch.setenv(named[0], "nowhere")
    with pytest.raises(ValueError, match="nowhere"):
        app("node --id a --data-dir d --print-config", result_action="return_value", exit_on_error=False)


def without_a_sentence(meanings):
    return [name for name, meaning in meanings if not meaning.endswith(".")]


def test_every_reason_has_a_meaning():
    meanings = pages.reason_meanings()
    assert without_a_sentence((reason.name, meanings[reason.name]) for reason in Reason) == []


def test_every_metric_has_a_meaning():
    """tests/monitoring/test_ops_files.py compares the list with what a node serves."""
    metrics = [metric for part in pages.metrics_by_part().values() for metric in part]
    assert without_a_sentence((metric.name, metric.meaning) for metric in metrics) == []


def test_every_key_of_a_venue_file_has_a_meaning():
    declared = [each for table in pages.key_tables() for each in table.keys.items()]
    assert without_a_sentence((name, pages.meaning_of(name, key)) for name, key in declared) == []
    assert set(keys.VENUE.keys) == set(UpSettings.__struct_fields__)
    assert set(keys.INSTRUMENT.keys) >= {*ASSET_OPTIONS, *get_type_hints(RuleArguments)}


@pytest.mark.parametrize(
    ("text", "names"),
    [
        (keys.CALENDAR.text, TradingDays.FIELDS),
        (keys.ACCOUNT.keys["fix"].meaning, SESSION_KEYS),
        (keys.VENUE.keys["strict"].meaning, MarketFilters.__struct_fields__),
    ],
    ids=["calendar", "fix", "strict"],
)
def test_keys_that_other_files_have_too_are_on_the_linked_page(text, names):
    (page,) = re.findall(r"\]\(([^)#]+)", text)
    assert [name for name in names if f"`{name}`" not in (ROOT / page).read_text()] == []


@pytest.mark.parametrize(
    ("table", "text"),
    [
        (keys.VENUE, "[venue]"),
        (keys.INSTRUMENT, "[instruments.ACME]"),
        (keys.SIMULATED_FLOW, "[instruments.ACME.flow]"),
        (keys.RECORDED_FLOW, '[instruments.ACME.flow]\nfile = "orders.csv"'),
        (keys.ACCOUNT, "[accounts.alice]\nnumber = 1"),
        (keys.OPERATOR, "[operators.teacher]"),
    ],
    ids=["venue", "instrument", "simulated", "recorded", "account", "operator"],
)
def test_writing_the_listed_defaults_changes_nothing(table, text):
    values = {name: key.default for name, key in table.keys.items() if re.fullmatch("`[^`]+`", key.default)}
    assert values
    lines = "".join(f"\n{name} = {value.strip('`')}" for name, value in values.items())
    assert read_venue("venue.toml", text + lines) == read_venue("venue.toml", text)


@pytest.mark.ci
@pytest.mark.parametrize("module", python_pages.PUBLIC_MODULES)
def test_every_public_name_and_method_is_on_the_page_of_its_module(module):
    text = python_pages.module_page(module)
    for name in import_module(module).__all__:
        value = getattr(import_module(module), name)
        section = text.partition(f"\n## `{name}`\n")[2].partition("\n## ")[0]
        assert section, name
        if inspect.isclass(value) and not section.startswith("\nSee "):
            methods = [each for each, member in vars(value).items() if inspect.isfunction(member) and each[0] != "_"]
            assert [each for each in methods if f"{each}`" not in section] == []
    assert re.findall(r":\w+:`|``(?<!```)(?!`)", text) == []


def test_each_group_of_keywords_is_on_the_page_that_names_it():
    for page in (ROOT / "docs/generated/python").glob("*.md"):
        text = page.read_text(encoding="utf-8")
        assert [name for name in re.findall(r"Unpack\[(\w+)\]", text) if f"\n## `{name}`\n" not in text] == []


def test_every_keyword_has_a_meaning():
    groups = python_pages.keyword_groups()
    assert "ReportArguments" in groups
    for name, group in groups.items():
        meanings = re.findall(r"^- ``(\w+): .*?``: (.*)$", python_pages.group_section(name).text, re.MULTILINE)
        assert [key for key, _ in meanings] == list(group.__annotations__)
        assert without_a_sentence(meanings) == []


def test_a_written_page_says_that_it_is_generated_and_links_from_its_own_directory():
    text = "# A\n\n[a](docs/generated/a.md#b) [c](docs/guides/c.md#d) [e](#e) [f](https://example.org/f)"
    links = "[a](#b) [c](../guides/c.md#d) [e](#e) [f](https://example.org/f)"
    assert pages.finished("docs/generated/a.md", text) == f"# A\n\n{pages.NOTE}\n\n{links}\n"
