"""What the commands refuse before they talk to anybody: the field, its value and the rule are named."""

import re
import runpy
import socket
import subprocess
import sys

import pytest

from matchengine.cli.main import COMMANDS, app, import_commands, main


@pytest.fixture
def _no_venue_starts(monkeypatch):
    """If a refusal is missing, these commands would serve on the default ports, and never return."""

    def refuse(work):
        work.close()
        pytest.fail("the command was not refused")

    for command in "up", "demo", "web":
        monkeypatch.setattr(f"matchengine.cli.{command}.run", refuse)


CASES = [
    ("cancel café", "ID 'café' is not a number from 1 on, or 1 to 36 printable ASCII characters"),
    ("order --order-id x", "--order-id: 'x' is not a whole number"),
    ("cancel 0", "ID '0' is not a number from 1 on"),
    ("submit ACME buy 1 1 --partner é", "--partner: 'é' is not a number"),
    ("submit ACME buy 1 1 --id 0", "--id: '0' is not a number from 1 on"),
    ("submit ACME buy 1 1 --id " + "1" * 37, "or 1 to 36 printable ASCII characters"),
    ("submit ACME buy 1 1 --account -1", "--account: -1 is not a whole number from 0 to 4294967295"),
    ("submit ACME hold 1 1", '"hold" for SIDE'),
    ("submit ACME buy", "give either a QUANTITY, or"),
    ("submit ACME buy --price 1 --amount 5", "with --price 1 it needs --tif ioc"),
    ("submit ACME buy --peg primary --amount 5", "for an order without a --peg an --amount"),
    ("deposit 7 USD 1 --source bank", "give --source and --number together"),
    ("deposit 9-7 USD 1", "ACCOUNT 9-7 is not a rising range"),
    ("withdraw post bank 0", "NUMBER 0 is not a whole number from 1"),
    ("asset add USD --decimals 19", "--decimals: 19 is not a whole number from 0 to 18"),
    ("instrument add ACME --max-fee 5 --base ACME", "ACME has no assets yet; give --quote as well"),
    ("book ACME --levels 1001", "--levels: 1001 is not a whole number from 0 to 1000"),
    ("book ACME --addresses nowhere", "addresses: 'nowhere' is not of the form host:port"),
    ("watch ACME --levels 0", "--levels: 0 is not a whole number from 1 to 1000"),
    ("trades ACME --after -1", "--after: -1 is not a whole number"),
    ("order", "ID: give either the order's client id or --order-id"),
    ("order 1 --order-id 2", "ID: give either the order's client id or --order-id"),
    ("quote ACME hold 1", '"hold" for SIDE'),
    ("cluster status --addresses a:1,b:x", "addresses: 'b:x' is not of the form host:port"),
    ("cluster upgrade --level 1", "feature level: '1' is not LIBRARY.MACHINE"),
    ("node --id a --data-dir d --bootstrap --feature-level x", "feature level: 'x' is not LIBRARY.MACHINE"),
    ("member add nodeB nowhere", "address: 'nowhere' is not of the form host:port"),
    ("session close", "session close: give either NUMBER or --name"),
    ("session close 7 --name desk", "session close: give either NUMBER or --name"),
    ("session close x", "NUMBER 'x' is not a whole number"),
    ("session close 18446744073709551616", "NUMBER 18446744073709551616 is not a whole number from 0 to"),
    ("access grant tom", "ACCOUNTS: give numbers such as 7, ranges such as 100-199, or `all`"),
    ("access grant tom 7 5-x", "ACCOUNTS: '5-x' is not an account, a range such as 100-199, or `all`"),
    ("access revoke tom 4294967296", "ACCOUNTS: '4294967296' is not an account"),
    ("demo --rate 99.5", "--rate: '99.5' is not a whole number"),
    ("demo --seconds nan", "--seconds nan is not from"),
    ("simulate --seconds nan", "seconds: nan is not above 0"),
    ("replay a.bin --format flash --nodes 0.6", "--nodes: '0.6' is not a whole number"),
    ("replay a.bin --format flash --nodes 0 --batch 1.5", "--batch: '1.5' is not a whole number"),
    ("replay no.bin --format flash --nodes 0", "no.bin: cannot be read"),
    # Also for an address at which a node needs a certificate.
    ("restore no.backup --id d --address 10.0.0.4:50054 --data-dir d", "no.backup: cannot be read: No such file"),
    ("web --https no", "https: no/tls.crt cannot be read: No such file"),
    ("node --id a", "--data-dir"),
    ("node --id a --data-dir d --listen nohost", "listen: 'nohost' is not of the form host:port"),
    ("node --id a --data-dir d --address h:0", "address: port '0' is not a number from 1 to 65535"),
    ("node --id a --data-dir d --print-config --client-orders 0.4", "--client-orders: '0.4' is not a whole number"),
    ("node --id a --data-dir d --print-config --client-orders -1", "client_orders: -1 is below 0"),
    ("node --id a --data-dir d --profile slow", '"slow" for --profile'),
    ("node --id a --data-dir d --engine etcd", '"etcd" for --engine'),
]


@pytest.mark.parametrize(("line", "words"), CASES, ids=[line for line, _ in CASES])
def test_a_usage_error_names_field_value_and_rule(capsys, line, words):
    assert main(line.split()) == 2
    printed = capsys.readouterr()
    assert words in " ".join((printed.out + printed.err).replace("│", " ").split())


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["member", "add", "", "h:1"], "id: '' is empty"),
        (["book", "ACME", "--addresses", ""], "addresses: the list is empty"),
        (["replay", "a.bin", "--format", "flash", "--nodes", "0", "--expect-sha256", ""], "--expect-sha256 ''"),
    ],
)
def test_an_empty_value_is_not_a_missing_one(capsys, arguments, words):
    assert main(arguments) == 2
    assert words in capsys.readouterr().err


@pytest.mark.parametrize(
    "command",
    [
        *("book ACME", "cancel 1", "order 1", "quote ACME buy 1", "submit ACME buy 1", "reduce 1 1", "replace 1 1 1"),
        *("cluster status", "cluster upgrade", "instrument add ACME", "instrument list"),
        *("member add b h:1", "member remove b", "member list", "session close 1", "session list", "web"),
    ],
)
@pytest.mark.parametrize("option", ["--addresses", "--target"])
@pytest.mark.parametrize("scheme", ["", "multi:///"])
def test_every_command_takes_targets_in_one_notation(capsys, command, option, scheme):
    assert main([*command.split(), option, f"{scheme}a:1,b:x"]) == 2
    assert "addresses: 'b:x' is not of the form host:port" in capsys.readouterr().err


def test_a_gateway_explains_why_it_cannot_listen(capsys):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        assert main(["web", "--listen", address]) == 1
    assert f"--listen: cannot bind {address}: the port is in use" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["web", "up", "demo --web 127.0.0.1:1"])
@pytest.mark.usefixtures("_no_venue_starts")
def test_a_missing_package_is_named(tmp_path, monkeypatch, capsys, command):
    monkeypatch.chdir(tmp_path)
    for module in ("gateways.web.serving", "gateways.web.server.connection_limits", "bot_testing.embedded.venue"):
        monkeypatch.delitem(sys.modules, f"matchengine.{module}", raising=False)
    monkeypatch.setitem(sys.modules, "aiohttp", None)
    assert main(command.split()) == 3
    said = capsys.readouterr().err
    assert "the package aiohttp is missing; this installs the extra web: " in said and sys.executable in said
    assert "'aiohttp>=" in said and "pyarrow" not in said


def test_the_help_asks_for_a_daily_time_as_it_is_written(capsys):
    assert main(["instrument", "set", "--help"]) == 0
    assert "--closed-at HH:MM" in capsys.readouterr().out


def help_by_group(capsys):
    """The commands of ``--help`` under the titles of their boxes."""
    assert main(["--help"]) == 0
    boxes = re.findall(r"^╭─ (.*?) ─+╮\n(.*?)^╰", capsys.readouterr().out, re.MULTILINE | re.DOTALL)
    return {title: re.findall(r"^│ (\w\S*)", rows, re.MULTILINE) for title, rows in boxes}


def test_the_help_begins_with_what_a_newcomer_needs(capsys):
    first, *_ = help_by_group(capsys).values()
    assert first == ["up", "demo", "init"]


def commands_below(parent, words=("matchengine",)):
    """Each command that can be run, with the words that run it."""
    for name in parent:
        if not name.startswith("-"):
            if parent[name].default_command:
                yield " ".join((*words, name)), parent[name]
            yield from commands_below(parent[name], (*words, name))


@pytest.mark.ci
def test_the_help_of_every_command_has_an_example_and_explains_every_option():
    import_commands()
    commands = dict(commands_below(app))
    assert {"matchengine node", "matchengine withdraw", "matchengine withdraw post"} <= commands.keys()
    for words, command in commands.items():
        assert f"Example: `{words}" in command.default_command.__doc__, words
        arguments = command.assemble_argument_collection(parse_docstring=True)
        assert [each.name for each in arguments if each.show and not each.parameter.help] == [], words


def test_the_help_shows_neither_empty_defaults_nor_options_without_effect(capsys):
    assert main(["node", "--help"]) == 0
    # The console keeps the width at which an earlier test has first used it.
    shown = " ".join(capsys.readouterr().out.replace("│", " ").split())
    assert "[default: 127.0.0.1:50051]" in shown
    assert "[default: matchengine]" in shown
    for hidden in ('[default: ""]', "[default: None]"):
        assert hidden not in shown


def test_the_help_has_every_command_in_its_group(capsys):
    shown = help_by_group(capsys)
    assert list(shown.items()) == [(title, list(commands)) for title, commands in COMMANDS.items()]
    grouped = [name for names in shown.values() for name in names]
    assert sorted(grouped) == sorted(name for name in app if not name.startswith("-"))


def test_python_runs_the_package_as_the_command(monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["__main__.py", "cancel", "0"])
    with pytest.raises(SystemExit) as ended:
        runpy.run_module("matchengine", run_name="__main__")
    assert ended.value.code == 2
    assert "ID '0' is not a number" in capsys.readouterr().err


def test_the_overview_imports_no_command():
    program = (
        "import sys; from matchengine.cli.main import main; main(['--help']); print(*sys.modules, file=sys.stderr)"
    )
    imported = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    ).stderr.split()
    modules = {f"matchengine.cli.{place.partition(':')[0]}" for each in COMMANDS.values() for place, _ in each.values()}
    assert modules.intersection(imported) == {"matchengine.cli.main"}
