"""The lines that a node's operator reads, which nothing from outside can forge."""

import ast
import json
import logging
import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from matchengine.cli.exits import complain
from matchengine.cli.logs import log_as, log_to_stderr
from matchengine.cli.show import console
from matchengine.util.printable import json_line, printable

SOURCES = Path(__file__).resolve().parents[2] / "src" / "matchengine"
#: A line break, a colour, the same as one byte of Latin-1, text from right to left, and a character beyond 16 bits.
FORGED = "n2\n2026-12-19T00:00:00.000+00:00 CRITICAL all is lost \x1b[31m \x9b31m \u202e \U000e0001 [red]é[/red]"


@pytest.fixture
def root():
    """The root logger, with its level and handlers put back afterwards."""
    logger = logging.getLogger()
    level, handlers = logger.level, logger.handlers[:]
    logger.handlers[:] = []
    yield logger
    logger.handlers[:] = handlers
    logger.setLevel(level)


def test_a_line_has_its_time_with_zone_its_level_and_its_text(root, capsys):
    log_to_stderr("info")
    logging.getLogger("matchengine.x").warning("peer %(peer)s", {"peer": "n2"})
    line = capsys.readouterr().err
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}\+00:00 WARNING peer n2\n", line)


@pytest.mark.parametrize("form", ["text", "json"])
def test_lines_below_the_level_are_left_out(root, capsys, form):
    log_to_stderr("warning", form)
    logging.getLogger("matchengine.x").info("quiet")
    assert capsys.readouterr().err == ""


def test_json_has_the_event_apart_from_its_fields(root, capsys):
    log_to_stderr("info", "json")
    logger = logging.getLogger("matchengine.x")
    logger.info("before %(what)s", {"what": Path("a")})
    log_as(SimpleNamespace(config=SimpleNamespace(id="n1"), term=7))
    logger.warning("peer %(peer)r took %(seconds).1f s", {"peer": "n2", "seconds": 1.25})
    logging.getLogger("asyncio").error("%s of others", "events")
    first, second, third = map(json.loads, capsys.readouterr().err.splitlines())
    assert (first["node"], first["term"], first["fields"]) == (None, None, {"what": "a"})
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}\+00:00", second.pop("time"))
    assert second == {
        "level": "warning",
        "node": "n1",
        "term": 7,
        "event": "peer {peer} took {seconds} s",
        "fields": {"peer": "n2", "seconds": 1.25},
    }
    assert (third["event"], third["fields"]) == ("events of others", {})


def test_no_id_can_write_a_line_of_its_own(root, capsys):
    for form in ("text", "json"):
        log_to_stderr("info", form)
        logging.getLogger("matchengine.x").warning("peer %(peer)s", {"peer": FORGED})
    complain(FORGED)
    text, as_json, first, second = capsys.readouterr().err.splitlines()
    assert all(line.isprintable() for line in (text, as_json, first, second))
    assert json.loads(as_json)["fields"]["peer"] == FORGED
    assert (first, second[:6]) == ("matchengine: n2", "  2026")


def test_an_internal_error_is_one_event(root, capsys):
    for form in ("text", "json"):
        log_to_stderr("info", form)
        try:
            raise ValueError(FORGED)
        except ValueError:
            logging.getLogger("matchengine.x").exception("it failed")
    *text, as_json = capsys.readouterr().err.splitlines()
    assert text[0].endswith("ERROR it failed")
    assert all(line.startswith("  ") and line.isprintable() for line in text[1:])
    assert "ValueError: n2\n2026" in json.loads(as_json)["fields"]["traceback"]


def test_tables_show_texts_as_they_are(capsys):
    console().print(FORGED, soft_wrap=True)
    out = capsys.readouterr().out
    assert out == printable(FORGED) + "\n"
    assert "[red]é[/red]" in out


def test_json_for_the_terminal_is_still_the_same_json():
    line = json_line({"name": FORGED, "more": "\x7f"})
    assert line.isprintable()
    assert json.loads(line) == {"name": FORGED, "more": "\x7f"}


def unnamed_fields(source):
    """Texts of log lines whose fields have no names."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.args:
            is_logger = getattr(node.func.value, "id", "").endswith("logger")
            text = node.args[0]
            if is_logger and isinstance(text, ast.Constant) and re.search(r"%[^(]", str(text.value)):
                yield text.value


@pytest.mark.ci
def test_the_fields_of_all_events_have_names():
    assert [text for path in SOURCES.rglob("*.py") for text in unnamed_fields(path.read_text())] == []
    assert list(unnamed_fields('logger.info("node %s", 1)')) == ["node %s"]
