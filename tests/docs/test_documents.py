"""What the documents say is true where a machine can tell."""

import re
import shlex
import tomllib
from functools import cache

import pytest
from tests.docs.page_blocks import GENERATED_PAGES, PAGES, ROOT, blocks_of

from matchengine import Entry, Leveled, Levels
from matchengine.cli.main import app
from matchengine.exchange import layout
from matchengine.replication.contracts.levels import NEWEST_LIBRARY_LEVEL
from matchengine.replication.sessions import (
    SessionMachine,
    command_envelope,
    decode_answer,
    open_envelope,
    raise_levels_envelope,
)

HOSTILE = [b"", b"x", b"-1", b"1.5", b" 1", b"\xff\xfe", "²".encode(), b"9" * 5000, b"9" * 60_000]


def commands():
    """Every line of a code block that calls the command, and every example in its help."""
    for page in PAGES:
        for block in re.findall(r"^```\w*\n(.*?)^```", page.read_text(), re.DOTALL | re.MULTILINE):
            for line in block.splitlines():
                if line.startswith("matchengine "):
                    yield page.name, re.sub(r" (?:#.*|\d?>>? ?\S+|&)", "", line)
    for source in (ROOT / "src" / "matchengine" / "cli").glob("*.py"):
        for example in re.findall(r"Example: `(matchengine .*?)`", source.read_text()):
            yield source.name, example


@pytest.mark.parametrize(("place", "line"), [*commands()])
@pytest.mark.ci
def test_every_command_that_is_shown_is_one(place, line):
    app.parse_args(shlex.split(line)[1:], print_error=False, exit_on_error=False)


def test_a_command_that_is_none_would_be_noticed():
    with pytest.raises(Exception, match="--prise"):
        app.parse_args(shlex.split("submit ACME buy 1 --prise 2"), print_error=False, exit_on_error=False)


def unknown_words(line):
    """The commands and options that do not exist, in a call that may lack its arguments."""
    own, _, _bots_command = line.partition(" -- ")
    words = [word for word in own.split()[1:] if word not in ("--help", "--version")]
    _, (*_, command), rest = app.parse_commands(words)
    arguments = command.assemble_argument_collection() if command.default_command else ()
    known = {name for argument in arguments for name in argument.names}
    return [word for word in rest if (word.startswith("--") or not arguments) and word not in known]


@pytest.mark.ci
def test_the_prose_names_existing_commands_and_options():
    assert unknown_words("matchengine submit ACME --price --prise") == ["--prise"]
    assert unknown_words("matchengine member ad") == ["ad"]
    shown = {line for page in PAGES for line in re.findall(r"`(matchengine [^`]+)`", page.read_text())}
    assert {line: words for line in shown if (words := unknown_words(line))} == {}


def test_the_prose_names_existing_files():
    path = re.compile(r"`((?:benchmarks|engines|examples|ops|src|tests)/[\w./@*-]+)`")
    named = {name for page in PAGES for name in path.findall(page.read_text())}
    assert len(named) > 20
    assert [name for name in named if not any(ROOT.glob(name))] == []


def test_every_block_is_checked_unless_it_is_a_drawing():
    """tests/integration/test_page_sessions.py runs the commands and programs that have no mark."""
    blocks = [block for page in PAGES for block in blocks_of(page) if block.language != "mermaid"]
    marks = [block.mark for block in blocks if block.mark and (block.mark, block.language) != ("drawing", "")]
    assert [mark for mark in marks if not mark.startswith(("quoted from ", "run by "))] == []
    others = {block.page for block in blocks if not block.mark and block.language not in ("bash", "sh", "python")}
    # Their examples are read by tests/exchange/test_worked_examples.py and tests/docs/test_protocol_page.py.
    assert others == {
        "docs/reference/orders.md",
        "docs/reference/auctions.md",
        "docs/reference/risk.md",
        "docs/specifications/protocol.md",
    }
    assert [block for block in blocks if not block.language and re.match("make |matchengine ", block.text)] == []


def test_the_file_that_a_mark_names_reads_the_blocks_of_that_page():
    for block in (block for page in PAGES for block in blocks_of(page) if block.mark.startswith("run by ")):
        assert f'run_by(__file__, "{block.page}")' in (ROOT / block.mark.split()[2]).read_text(), block


def test_excerpts_are_in_their_source():
    excerpts = [block for page in PAGES for block in blocks_of(page) if block.mark.startswith("quoted from ")]
    assert excerpts
    for block in excerpts:
        source = (ROOT / block.mark.split()[-1]).read_text()
        shown = block.text.strip().removesuffix('"""')
        assert " ".join(shown.split()) in " ".join(source.split())


def prose(page):
    return re.sub(r"^ *```.*?^ *```", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)


@cache
def anchors(page):
    """The anchors of a page's headings.  Repeated ones are numbered."""
    headings = re.findall(r"^#+ (.*)$", prose(page), re.MULTILINE)
    names = [re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings]
    return {*names, *(f"{name}-{number}" for name in names for number in range(1, names.count(name)))}


def bad_links(page):
    """The local links that lead nowhere, or into the package's source in place of a page."""
    bad = []
    for link in re.findall(r"\]\(([^)\s]+)\)", prose(page)):
        target, _, anchor = link.partition("#")
        place = (page.parent / target).resolve() if target else page
        is_there = place.exists() and (not anchor or anchor in anchors(place))
        is_source = place.suffix == ".py" and place.is_relative_to(ROOT / "src")
        if "://" not in link and (is_source or not is_there):
            bad.append(link)
    return bad


FURTHER_EXAMPLES = sorted(ROOT.glob("tests/exchange/examples/*.md"))


@pytest.mark.parametrize("page", [*PAGES, *GENERATED_PAGES, *FURTHER_EXAMPLES], ids=lambda page: page.name)
def test_links_lead_somewhere_and_not_into_the_source(page):
    assert bad_links(page) == []


def test_a_bad_link_would_be_noticed(tmp_path):
    good = ["#twice", "#twice-1", "page.md#twice", f"{ROOT}/examples/counter.py"]
    bad = ["#twice-2", "#comment", "other.md", f"{ROOT}/src/matchengine/sync.py"]
    links = " ".join(f"[a]({link})" for link in good + bad)
    (tmp_path / "page.md").write_text(f"# Twice\n## Twice\n```bash\n# comment\n```\n{links}\n")
    assert bad_links(tmp_path / "page.md") == bad


def test_the_map_lists_every_page():
    """The site takes its tables of contents from there."""
    listed = (ROOT / "docs/README.md").read_text()
    pages = [page.relative_to(ROOT / "docs").as_posix() for page in ROOT.glob("docs/*/*.md")]
    assert pages
    assert [page for page in pages if f"]({page})" not in listed] == []


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_every_target_of_make_exists(page):
    makefile = (ROOT / "Makefile").read_text()
    shown = re.findall(r"(?:^|`)make ([a-z-]+)", page.read_text(), re.MULTILINE)
    assert all(f"\n{target}:" in makefile for target in shown), shown


def test_contributors_find_every_target_of_make():
    targets = set(re.findall(r"^([a-z][a-z -]*):(?!=)", (ROOT / "Makefile").read_text(), re.MULTILINE))
    table = (ROOT / "CONTRIBUTING.md").read_text().partition("\n## Targets\n")[2]
    commands = " ".join(re.findall(r"^\| (.*?) \|", table, re.MULTILINE))
    assert set(re.findall(r"`make ([a-z-]+)`", commands)) == set(" ".join(targets).split())


def test_the_places_for_contributors_exist():
    """A name may be the end of a path, because the page gives a directory once for several files."""
    section = (ROOT / "CONTRIBUTING.md").read_text().partition("\n## Where things go\n")[2].partition("\n## ")[0]
    named = set(re.findall(r"`([\w/]+\.(?:py|pxd|proto))`", section))
    files = [path.as_posix() for top in ("proto", "src", "tests") for path in (ROOT / top).rglob("*.p*")]
    assert len(named) > 50
    assert [name for name in named if not any(file.endswith(f"/{name}") for file in files)] == []


def test_the_packed_layout_is_the_documented_one():
    text = (ROOT / "docs/specifications/layout.md").read_text()
    sizes = {"Command": layout.COMMAND, "Instrument": layout.INSTRUMENT, "Report": layout.REPORT}
    for name, record in sizes.items():
        assert f"### {name}, {record.size} bytes" in text
    assert f"{layout.MAX_BATCH_BYTES:,} bytes, which are {layout.MAX_COMMANDS:,} commands" in text
    assert f"version **{layout.VERSION}**" in text


class Counter:
    """The counter of docs/reference/levels.md as it was at level 0."""

    total = 0

    def apply(self, entries):
        return [self.answer(entry.data) for entry in entries]

    def answer(self, data):
        self.total += int(data) if data.isdigit() and len(data) < 20 else 0
        return b"%d" % self.total

    def snapshot(self):
        return iter([b"%d" % self.total])


def newer_counter():
    """The counter that docs/reference/levels.md shows."""
    names = {}
    exec(python_of("docs/reference/levels.md"), names)
    return names["Counter"]()


def python_of(page, number=0):
    """The code block of this number in a page."""
    return re.findall(r"^```python\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)[number]


def test_the_example_with_levels_does_at_level_0_what_the_older_one_did():
    older, newer = Counter(), newer_counter()
    commands = [b"5", b"reset", *HOSTILE, b"2"]
    for level, answers in ((0, older.apply([Entry(1, 1, data=data) for data in commands])), (1, None)):
        given = newer.apply([Entry(index, 1, data=data, level=level) for index, data in enumerate(commands, 1)])
        assert given == (answers or [b"12", *[b"0"] * (1 + len(HOSTILE)), b"2"])
    assert (b"".join(older.snapshot()), b"".join(newer.snapshot())) == (b"7", b"2")


def test_the_example_with_levels_gets_its_level_from_the_cluster():
    machine = SessionMachine(newer_counter())
    assert isinstance(machine.inner, Leveled)
    assert machine.newest_levels == Levels(NEWEST_LIBRARY_LEVEL, 1)
    session = put(machine, 1, open_envelope()).value
    assert put(machine, 2, command_envelope(session, 1, 0, b"5")).payload == b"5"
    assert put(machine, 3, command_envelope(session, 2, 1, b"reset")).payload == b"5"
    put(machine, 4, raise_levels_envelope(Levels(0, 1)))
    assert put(machine, 5, command_envelope(session, 3, 2, b"reset")).payload == b"0"


def put(machine, index, data):
    (answer,) = machine.apply([Entry(index, 1, data=data)])
    return decode_answer(answer)


@pytest.mark.parametrize(
    ("page", "heading"), [("docs/internals/architecture.md", "## Layers"), ("AGENTS.md", "# Layout")]
)
def test_the_layout_has_a_place_for_everything(page, heading):
    section = (ROOT / page).read_text().partition(f"\n{heading}\n")[2].partition("\n#")[0]
    named = set(re.findall(r"(\w+)(?:/|\.py)", section))
    root = {path.stem for path in (ROOT / "src" / "matchengine").iterdir() if path.is_dir() or path.suffix == ".py"}
    assert root - {"__init__", "__pycache__"} - named == set()


@pytest.mark.parametrize("name", ["architecture", "candles", "clients", "exactly-once", "node"])
def test_the_architecture_names_existing_files(name):
    """Paths in code style that end in .py or / are relative to the package."""
    text = (ROOT / f"docs/internals/{name}.md").read_text()
    code = re.sub(r"^```.*?^```", "", text, flags=re.DOTALL | re.MULTILINE)
    package = ROOT / "src" / "matchengine"
    named = re.findall(r"`([\w/]+(?:\.py|/))`", code)
    assert len(named) > (20 if name == "architecture" else 5)
    assert [path for path in named if not (package / path).exists() and not (ROOT / path).exists()] == []


def layers_of(contract):
    """The layers of a contract of import-linter, from the top."""
    contracts = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]["contracts"]
    (layers,) = [each["layers"] for each in contracts if each["id"] == contract]
    return layers


def test_the_architecture_gives_each_package_the_layer_that_is_enforced():
    rows = re.findall(r"\| (`[^|]*`) \| (\d+) \|", (ROOT / "docs/internals/architecture.md").read_text())
    shown = {name: int(layer) for packages, layer in rows for name in re.findall(r"`(\w+)", packages)}
    layers = enumerate(reversed(layers_of("rooms")))
    assert shown == {name: number for number, layer in layers for name in layer.split(" | ")}


@pytest.mark.parametrize(
    ("page", "heading", "contract"),
    [
        ("AGENTS.md", "# Layout", "rooms"),
        ("docs/internals/node.md", "## Layers of the library", "replication"),
    ],
)
def test_layers_are_listed_in_the_order_that_is_enforced(page, heading, contract):
    depths = {name: depth for depth, layer in enumerate(layers_of(contract)) for name in layer.split(" | ")}
    section = (ROOT / page).read_text().partition(f"\n{heading}\n")[2].partition("\n#")[0]
    rows = " ".join(re.findall(r"^[-|] .*", section, re.MULTILINE))
    listed = [name for name in re.findall(r"(\w+)(?:/|\.py)`", rows) if name in depths]
    assert listed == sorted(listed, key=depths.get)
    assert set(listed) == set(depths)
