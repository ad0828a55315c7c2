"""Other FIX libraries accept all answers, and trade through two gateways while the leader and one are killed."""

import asyncio
import re
import subprocess
import time
from asyncio.subprocess import PIPE

import pytest
from fix_gateway import fix_venue, history_of
from tests.docs.page_blocks import run_by

from aged_venues import also_aged
from go_programs import module_directory
from matchengine.gateways.fix.codec import frame, pack
from matchengine.gateways.fix.fix42 import FIX_42, TYPES_42, to_42
from matchengine.gateways.fix.reports import news
from matchengine.gateways.fix.times import format_time
from matchengine.venue.client.exchange import SELL, ExchangeClient, ExchangeReader
from quickfixj import java_command
from tiers import nightly

pytestmark = pytest.mark.ci

TIMEOUT_S = 120
#: What a client sends before its gateway is killed, and after that.
BEFORE, AFTER = 200, 100
ORDERS = BEFORE + AFTER
#: What the test needs beside the settings in docs/guides/fix.md.
MORE_SETTINGS = """
[DEFAULT]
ReconnectInterval=1
DataDictionary={dictionary}
FileStoreSync=N
FileLogPath={directory}/log
SocketConnectHost1={host_1}
SocketConnectPort1={port_1}
"""


@pytest.fixture(params=[*nightly(["quickfixj"]), "quickfixgo"])
def program(request):
    """The command of a client and its data dictionary; both clients take the same settings and print the same lines."""
    if request.param == "quickfixj":
        return java_command("Trader.java"), "FIX44.xml"
    directory = request.getfixturevalue("go_programs")["quickfixgo"]
    return [str(directory / "quickfixgo")], module_directory("github.com/quickfixgo/quickfix") / "spec" / "FIX44.xml"


@also_aged
async def test_a_client_moves_to_another_gateway_while_it_trades(tmp_path, program, is_aged):
    async with fix_venue(tmp_path, 3, gateways=2, is_aged=is_aged) as (cluster, first, second):
        async with ExchangeClient(cluster.addresses, account=2) as client:
            await client.new_order("ACME", SELL, str(2 * ORDERS), "99.95", cl_ord_id="offer")
        trader = await start_trader(tmp_path, program, first.address, second.address)
        trader.stdin.write(b"%d\n" % BEFORE)
        heard = []
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while len(once(heard, "F")) < ORDERS:
                    line = await trader.stdout.readline()
                    assert line, "the client has ended"
                    heard.append(line.decode().strip())
                    if len(heard) == 100:
                        (await cluster.leader()).kill()
                    if len(heard) == 300:
                        first.kill()
                        trader.stdin.write(b"%d\n" % AFTER)
                trader.stdin.close()
                rest, _ = await trader.communicate()
        finally:
            if trader.returncode is None:
                trader.kill()
                await trader.wait()
        heard += rest.decode().splitlines()
        names = [f"order-{number}" for number in range(1, ORDERS + 1)]
        assert (once(heard, "0"), once(heard, "F")) == (names, names)
        # Beside the reports, the client only hears how orders are of which the answer was lost.
        assert {line[0] for line in heard} <= {"0", "F", "I"}
        second.stop()
        async with ExchangeReader(cluster.addresses, account=1) as reader:
            traded = [report.text_id for report in await history_of(reader)]
            (session,) = [each for each in (await reader.gateway_sessions()).sessions if each.name.endswith("/ALICE")]
        assert traded == names
        sent_there, received_there = numbers_of_trader(tmp_path)
        assert session.next_out == received_there
        # A heartbeat may cross the gateway's logout.  The client sends it again, or fills the gap, at the next logon.
        assert 0 <= sent_there - session.next_in <= 1


def once(heard, exec_type):
    """The ClOrdIDs in the reports of a type; one that comes again has the same ExecID."""
    found = [line.split() for line in heard if line.startswith(f"{exec_type} ")]
    return [*{exec_id: name for _, name, exec_id in found}.values()]


async def test_quickfixgo_trades_with_fix_42(tmp_path, go_programs):
    dictionary = module_directory("github.com/quickfixgo/quickfix") / "spec" / "FIX42.xml"
    program = [str(go_programs["quickfixgo"] / "quickfixgo")], dictionary

    async with fix_venue(tmp_path, 1) as (cluster, gateway):
        async with ExchangeClient(cluster.addresses, account=2) as client:
            await client.new_order("ACME", SELL, "1", "99.95", cl_ord_id="offer")
        trader = await start_trader(tmp_path, program, gateway.address, gateway.address, begin="FIX.4.2")
        trader.stdin.write(b"1\n")
        try:
            async with asyncio.timeout(TIMEOUT_S):
                heard = [(await trader.stdout.readline()).split()[:2] for _ in range(2)]
        finally:
            trader.kill()
            await trader.communicate()
        assert heard == [[b"0", b"order-1"], [b"2", b"order-1"]]


async def start_trader(directory, program, *addresses, begin="FIX.4.4"):
    (host, _, port), (host_1, _, port_1) = [address.rpartition(":") for address in addresses]
    settings = directory / "client.cfg"
    command, dictionary = program
    (shown,) = run_by(__file__, "docs/guides/fix.md")
    shown = shown.changed({"=store": f"={directory}/store", "127.0.0.1": host, "=9878": f"={port}", "FIX.4.4": begin})
    more = MORE_SETTINGS.format(dictionary=dictionary, directory=directory, host_1=host_1, port_1=port_1)
    settings.write_text(more + shown.text)
    return await asyncio.create_subprocess_exec(*command, settings, stdin=PIPE, stdout=PIPE)


def numbers_of_trader(directory):
    """The numbers of the next messages from and to the client, as its library has saved them."""
    files = [next((directory / "store").glob(f"*.{side}seqnums")) for side in ("sender", "target")]
    return [int(re.search(rb"\d+", file.read_bytes())[0]) for file in files]


async def test_quickfixj_accepts_every_kind_of_answer(tmp_path):
    """A client rejects a message that its dictionary does not allow, and its application never sees it."""
    command, answers = java_command("Validator.java"), []

    async with fix_venue(tmp_path, 1) as (cluster, gateway):
        async with ExchangeClient(cluster.addresses, account=2) as client:
            await client.set_rules("ACME", positions=True, taker_fee=1_000)
            await client.new_order("ACME", SELL, "9", "100", cl_ord_id="offer")
        alice = await gateway.client("ALICE")
        await asyncio.to_thread(ask_for_everything, alice)
        answers.extend(alice.messages)
    assert {answer.type for answer in answers} == {*"389SWXYdfhjry", "AE", "AO", "AP", "AQ"}
    lines = [frame(answer.type, pack(answer.fields)) for answer in answers]
    header = [(tag, answers[0].get(tag)) for tag in (49, 56, 34, 52)]
    kind, body, _ = news("Headline", "Text")
    lines.append(frame(kind, pack([*header, *body])))
    # The same as a client of 4.2 gets it.  Its definitions have one more field, and it cannot ask for the volume.
    for answer in (each for each in answers if each.type in TYPES_42 and "B" not in each.all(269)):
        fields = [*answer.fields, *([(393, 1)] if answer.type == "d" else [])]
        lines.append(frame(answer.type, to_42(answer.type, pack(fields)), FIX_42))
    verdicts = await asyncio.to_thread(subprocess.check_output, command, input=b"\n".join(lines))
    assert verdicts.decode().splitlines() == ["valid"] * len(lines)


def ask_for_everything(alice):
    now, acme, buy = (60, format_time(time.time_ns())), (55, "ACME"), (54, 1)
    order, market = [acme, buy, now, (38, 3)], [(264, 0), (265, 1), (267, 2), (269, 1), (269, "B"), (146, 1)]
    requests = [
        # How many answers come, the type, and the fields.
        (1, "D", (11, "stop"), *order, (40, 3), (99, 100)),
        (4, "D", (11, "market"), *order, (40, 1)),
        (1, "D", (11, "iceberg"), *order, (40, 2), (44, 99), (111, 1), (59, 6), (432, "20991231")),
        (1, "D", (11, "trail"), *order, (40, "P"), (18, "a"), (211, 50), (836, 1)),
        (1, "D", (11, "peg"), *order, (40, "P"), (18, "M")),
        (1, "D", (11, "bad"), *order, (40, 2), (44, "0.001")),
        (1, "D", (11, "incomplete")),
        (1, "G", (11, "higher"), (41, "iceberg"), *order, (40, 2), (44, "99.5")),
        (1, "F", (11, "cancel"), (41, "none"), *order),
        (1, "H", (11, "none"), acme, buy),
        (1, "H", (37, 3), acme, buy),
        (3, "AF", (584, "all"), (585, 7)),
        (1, "AF", (584, "none"), (585, 1), (55, "NONE")),
        (3, "AD", (568, "all"), (569, 0)),
        (1, "AD", (568, "none"), (569, 1), (580, 1), (75, "20200101")),
        (2, "AN", (710, "all"), (724, 0), (1, 1), (581, 1), (715, "20261226"), now),
        (1, "R", (131, "both"), (146, 1), acme, (38, 1)),
        (1, "x", (320, "all"), (559, 4)),
        (1, "e", (324, "now"), acme, (263, 0)),
        (1, "c", (320, "all"), (321, 3)),
        (1, "c", (320, "none"), (321, 0), (55, "NONE")),
        (1, "g", (335, "now"), (263, 0)),
        (1, "E", (66, "list")),
        (1, "V", (262, "none"), (263, 0), *market, (55, "NONE")),
        (1, "V", (262, "levels"), (263, 0), *market, acme),
        (2, "V", (262, "orders"), (263, 1), (266, "N"), *market, acme),
        (1, "q", (11, "wrong"), (530, 1), now),
        (4, "q", (11, "all"), (530, 7), now),
        (2, "D", (11, "sale"), acme, (54, 2), now, (38, 1), (40, 2), (44, 101)),
    ]
    for count, kind, *fields in requests:
        alice.send(kind, *fields)
        alice.expect(count)
