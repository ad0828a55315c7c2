"""The session layer against QuickFIX's acceptance scripts, on simulated time, with an application that echoes."""

import re

import pytest

from matchengine.gateways.fix.acceptor import FixConnection
from matchengine.gateways.fix.codec import Decoder
from matchengine.gateways.fix.dictionary import WHOLE, Dictionary, Layout, RepeatingGroup, one_of
from matchengine.gateways.fix.fix_session import SECOND, FixSession
from matchengine.gateways.fix.messages import FIELDS, ORDERS, SESSION
from matchengine.gateways.fix.times import format_time

START = 1_800_000_000 * SECOND
TIMEOUT_S = 60
#: Checksum, length and times, which every run has anew.
VOLATILE = {9, 10, 52, 60, 122}

#: The scripts' orders have neither a symbol nor a quantity where these are not tested.
ORDER = ORDERS["D"]._replace(required=(11, 54, 60, 40))
ECHOED = {
    "D": ORDER._replace(optional=ORDER.optional | {55}),
    "d": Layout((320, 322, 323), frozenset({22, 55, 58, 167, 336}), {454: RepeatingGroup(455, frozenset({456}))}),
}
SPECIAL = {167: one_of("CS"), 454: WHOLE}
DICTIONARY = Dictionary({**SESSION, **ECHOED}, {**FIELDS, **SPECIAL})


class Script:
    """Runs a script line by line; the clock only goes on while a line waits for something."""

    def __init__(self):
        self.now = START
        self.sessions = {"TW44": FixSession("ISLD", "TW44", DICTIONARY)}
        self.connections = {}
        self.received = {}
        self.known = set()

    def run(self, text):
        for line in text.splitlines():
            found = re.fullmatch(r"([iIeE])(?:(\d),)?(.*)", line.strip())
            if found:
                action, name, what = found.groups()
                {"i": self.control, "I": self.send, "e": self.end, "E": self.expect}[action](name, what)

    def control(self, name, what):
        if what == "DISCONNECT":
            self.connections.pop(name).session.disconnected("the script has ended it")
            return
        if not any(session.is_connected for session in self.sessions.values()):
            self.sessions["TW44"] = FixSession("ISLD", "TW44", DICTIONARY)
        self.connections[name] = FixConnection(self.sessions, self.now)
        self.received[name] = []

    def send(self, name, line):
        message = re.sub(r"<TIME([+-]\d+)?>", lambda shift: self.time(int(shift[1] or 0)), line)
        if "\x019=" not in message and message.startswith("8="):
            begin, _, body = message.partition("\x01")
            message = f"{begin}\x019={len(body.partition(chr(1) + '10=')[0].rstrip(chr(1))) + 1}\x01{body}"
        if "\x0110=" not in message:
            message += f"10={sum(message.encode()) % 256:03}\x01"
        connection = self.connections[name]
        requests = connection.receive(message.encode(), self.now)
        if connection.comp_id and connection.session is None:
            requests = connection.begin(self.sessions[connection.comp_id], self.now)
        for request in requests:
            self.echo(connection.session, request)
        self.collect(name)

    def time(self, shift):
        return format_time(self.now + shift * SECOND)

    def echo(self, session, request):
        """Repeat a message, unless it is a repetition itself."""
        is_known = request.type == "D" and request.get(11) in self.known
        self.known.add(request.get(11))
        if not (request.get(97) == "Y" and is_known):
            fields = [field for field in request.fields if field[0] not in (34, 43, 49, 52, 56, 122)]
            session.send(request.type, fields, self.now, is_kept=True)

    def collect(self, name):
        session = self.connections[name].session
        if session is not None:
            self.received[name] += Decoder().feed(bytes(session.output))
            session.output.clear()

    def wait(self, name, check):
        for _ in range(TIMEOUT_S):
            if check():
                return
            self.now += SECOND
            self.connections[name].tick(self.now)
            self.collect(name)
        raise AssertionError("nothing happened")

    def expect(self, name, line):
        self.wait(name, lambda: self.received[name])
        (wanted,) = [dict(field.split("=", 1) for field in line.strip("\x01").split("\x01"))]
        found = self.received[name].pop(0)
        got = {"8": found.begin, "35": found.type, **{str(tag): value for tag, value in found.fields}}
        assert comparable(got) == comparable(wanted)

    def end(self, name, what):
        self.wait(name, lambda: self.connections[name].reason)
        assert self.received[name] == []


def comparable(fields):
    return {tag: value for tag, value in fields.items() if int(tag) not in VOLATILE}


@pytest.mark.ci
def test_all_scripts_pass(shared_data, record_property):
    scripts = sorted((shared_data / "fix44-acceptance").glob("*.def"))
    failed = {}
    for script in scripts:
        try:
            Script().run(script.read_text("latin-1"))
        except AssertionError as error:
            failed[script.name] = str(error).partition("\n")[0]
    assert failed == {}
    assert len(scripts) == 59
    record_property("counted", f"{len(scripts)} scripts")
