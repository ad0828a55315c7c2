"""FIX clients with certificates: each can only be itself."""

import asyncio
import contextlib
import itertools
import shutil
import ssl

import pytest

from fix_client import LOGON, FixClient
from matchengine.gateways.fix.codec import Decoder
from matchengine.gateways.fix.fix_session import FixSession
from matchengine.gateways.fix.link import FixLink
from matchengine.gateways.fix.messages import DICTIONARY
from matchengine.replication.auth import expiry
from matchengine.replication.auth.contexts import possible_signers, server_contexts, trusted_by
from matchengine.replication.auth.directory import AUTHORITIES, CERTIFICATE, KEY, TlsDirectory
from matchengine.replication.auth.identity import AccessRole, Identity


class FixGateway:
    """Sessions for tom, vera and eve, without anything behind them."""

    def __init__(self):
        self.clients = {name: FixSession("EXCHANGE", name, DICTIONARY) for name in ("tom", "vera", "eve")}
        self.links = set()
        self.server = None

    def free_links(self):
        return 1

    def log_on(self, link, logon):
        session = self.clients[logon.get(49)]
        client = contextlib.nullcontext()
        vars(client).update(
            receive=lambda _: None,
            is_busy=False,
            on_change=lambda: self.changed(client),
            log_on=lambda link: link.write(bytes(session.output)),
            log_off=lambda *_: session.disconnected("gone"),
        )
        link.begin(client, session)
        link.read_on()

    def changed(self, client):
        """There is nothing more to send."""


async def log_on(address, ours, directory, name):
    """The type of the answer to a Logon as ``name`` with the certificate in ``directory``, or "" for none."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(ours / AUTHORITIES)
    context.load_cert_chain(directory / CERTIFICATE, directory / KEY)
    client = FixClient("{}:{}".format(*address), name, "EXCHANGE", context)
    try:
        await asyncio.to_thread(client.connect)
        client.send("A", *LOGON)
        # With TLS 1.3, a client hears of a refusal only when it reads.
        answer = await asyncio.to_thread(client.next)
    except ssl.SSLError:
        return ""
    finally:
        client.disconnect()
    return answer.type if answer else ""


@pytest.fixture
def listener(authority_module, certificates, tmp_path):
    """The certificate of the gateway, with the least role."""
    authority = authority_module.Authority(shutil.copytree(certificates / "ours", tmp_path / "ours"))
    return authority.issue(Identity(AccessRole.VIEWER, "gateway"), ("127.0.0.1",), 30)


@pytest.mark.parametrize(
    ("directory", "name", "answer"),
    [("ours/tom", "tom", "A"), ("ours/tom", "eve", ""), ("ours/vera", "vera", ""), ("theirs/tom", "tom", "")],
)
async def test_a_client_logs_on_under_the_name_in_its_certificate(certificates, listener, directory, name, answer):
    gateway = FixGateway()
    context = server_contexts(TlsDirectory(listener))()
    server = await asyncio.get_running_loop().create_server(lambda: FixLink(gateway), "127.0.0.1", 0, ssl=context)
    address = server.sockets[0].getsockname()
    try:
        async with asyncio.timeout(30):
            assert await log_on(address, certificates / "ours" / "a", certificates / directory, name) == answer
    finally:
        server.close()


@pytest.mark.parametrize("holder", ["trader tom", "viewer gateway"])
async def test_a_client_is_logged_out_when_either_certificate_expires(certificates, listener, monkeypatch, holder):
    gateway, tls = FixGateway(), TlsDirectory(listener)

    def expire(_client):
        """As soon as the client is logged on."""
        monkeypatch.setattr(expiry.CertificateExpiry, "has_passed", property(lambda each: str(each.holder) == holder))
        monkeypatch.setattr(gateway, "changed", lambda _: None)
        (link,) = gateway.links
        link.tick(tls)

    monkeypatch.setattr(gateway, "changed", expire)
    loop = asyncio.get_running_loop()
    async with await loop.create_server(
        lambda: FixLink(gateway), "127.0.0.1", 0, ssl=tls.current.server_context
    ) as server:
        await log_on(server.sockets[0].getsockname(), listener, certificates / "ours" / "tom", "tom")
    logout = Decoder().feed(bytes(gateway.clients["tom"].output))[-1]
    assert (logout.type, logout.get(58).partition(" on ")[0]) == ("5", f"the certificate of {holder} expired")


@pytest.mark.parametrize(
    ("is_renewed", "is_retired", "is_logged_out"), [(False, False, False), (False, True, True), (True, True, False)]
)
async def test_a_client_is_logged_out_when_its_authority_is_retired(
    authority_module, tmp_path, is_renewed, is_retired, is_logged_out
):
    first = authority_module.found_authority(tmp_path / "certs", 30)
    authority = authority_module.found_authority(first.directory, 30, renew=True)
    issued = (authority if is_renewed else first).issue(Identity(AccessRole.TRADER, "tom"), (), 30)
    tom = issued.rename(tmp_path / "tom")
    listener = authority.issue(Identity(AccessRole.VIEWER, "gateway"), ("127.0.0.1",), 30)
    tls = TlsDirectory(listener, itertools.count().__next__)
    gateway = FixGateway()

    def on_logon(_client):
        gateway.changed = lambda _: None
        if is_retired:
            authority.retire()
        (link,) = gateway.links
        link.tick(tls)

    gateway.changed = on_logon
    loop = asyncio.get_running_loop()
    context = tls.current.server_context
    async with await loop.create_server(lambda: FixLink(gateway), "127.0.0.1", 0, ssl=context) as server:
        assert await log_on(server.sockets[0].getsockname(), listener, tom, "tom") == "A"
    last = Decoder().feed(bytes(gateway.clients["tom"].output))[-1]
    assert ("authority was retired" in last.get(58)) == is_logged_out


def served_connection(server_context, client_context, session=None):
    """Both ends of a connection in memory, after their handshake."""
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = server_context.wrap_bio(up, down, server_side=True)
    client = client_context.wrap_bio(down, up, server_hostname="127.0.0.1", session=session)
    for end in (client, server) * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    return server, client


def test_a_resumed_session_may_depend_on_every_authority(authority_module, tmp_path):
    first = authority_module.found_authority(tmp_path / "certs", 30)
    authority = authority_module.found_authority(first.directory, 30, renew=True)
    tom = TlsDirectory(authority.issue(Identity(AccessRole.TRADER, "tom"), (), 30)).current.client_context
    tom.maximum_version = ssl.TLSVersion.TLSv1_2
    listener = authority.issue(Identity(AccessRole.VIEWER, "gateway"), ("127.0.0.1",), 30)
    gateway = TlsDirectory(listener).current.server_context

    served, client = served_connection(gateway, tom)
    resumed, _ = served_connection(gateway, tom, client.session)
    assert resumed.session_reused
    assert possible_signers(served) < possible_signers(resumed) == trusted_by(gateway)
