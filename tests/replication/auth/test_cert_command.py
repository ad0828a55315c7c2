"""``matchengine cert``: what it prints, what it refuses, and that OpenSSL agrees."""

import asyncio
import errno
import json
import shutil
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from library_nodes import Words

from matchengine import Node, NodeConfig
from matchengine.cli.main import main
from matchengine.cluster.processes import free_addresses


@pytest.fixture
def cert(authority_module, tmp_path, monkeypatch, capsys):
    """Runs ``matchengine cert`` in an empty directory: the exit code, and what it prints."""
    monkeypatch.chdir(tmp_path)

    def run(line):
        code = main(["cert", *line.split()])
        printed = capsys.readouterr()
        return code, (printed.out + printed.err).strip()

    return run


def test_a_cluster_gets_its_certificates(cert, tmp_path):
    code, text = cert("ca")
    assert code == 0 and text.endswith("keep certs/ca.key secret, and off the nodes")
    code, text = cert("node nodeA 10.0.0.1 host-a")
    assert code == 0 and text.endswith("use it by --tls certs/nodeA")
    assert cert("client alice --role trader --days 7")[0] == 0
    code, text = cert("show --json")
    alice, node = map(json.loads, text.splitlines())
    assert code == 0
    assert (alice["role"], alice["name"], alice["hosts"]) == ("trader", "alice", [])
    assert (node["role"], node["name"]) == ("node", "nodeA")
    assert node["hosts"] == ["nodeA.nodes.matchengine", "nodes.matchengine", "10.0.0.1", "host-a"]
    assert cert("node nodeA")[0] == 0
    assert json.loads(cert("show certs/nodeA --json")[1])["hosts"] == node["hosts"]


@pytest.mark.parametrize("missing", ["ca.crt", "ca.key"])
def test_an_authority_that_a_full_disk_has_prevented_can_be_made_later(cert, authority_module, monkeypatch, missing):
    write = authority_module.replace_file

    def fail(path, *arguments, **options):
        if path.name == missing:
            raise OSError(errno.ENOSPC, "No space left on device")
        write(path, *arguments, **options)

    monkeypatch.setattr(authority_module, "replace_file", fail)
    assert cert("ca")[0] == 3
    monkeypatch.setattr(authority_module, "replace_file", write)
    assert cert("ca")[0] == 0
    assert cert("node nodeA")[0] == 0


def test_an_authority_whose_key_is_elsewhere_is_not_replaced(cert):
    """docs/guides/security.md says to keep the key away from the nodes."""
    assert cert("ca")[0] == cert("node nodeA")[0] == 0
    Path("certs/ca.key").rename("key")
    code, text = cert("ca")
    assert (code, "put ca.key back" in text) == (1, True)
    assert cert("show")[0] == 0


@pytest.mark.ci
def test_openssl_accepts_them_for_what_they_are_for(cert):
    if shutil.which("openssl") is None:
        pytest.skip("openssl is not installed")
    for line in ("ca", "node nodeA", "client alice --role trader"):
        assert cert(line)[0] == 0
    codes = {}
    for name in ("nodeA", "alice"):
        for purpose in ("sslserver", "sslclient"):
            command = ["openssl", "verify", "-x509_strict", "-purpose", purpose, "-CAfile", "certs/ca.crt"]
            done = subprocess.run([*command, f"certs/{name}/tls.crt"], capture_output=True, check=False)
            codes[name, purpose] = done.returncode == 0
    assert codes == {
        ("nodeA", "sslserver"): True,
        ("nodeA", "sslclient"): True,
        ("alice", "sslserver"): False,
        ("alice", "sslclient"): True,
    }


@pytest.mark.parametrize(
    ("line", "code", "words"),
    [
        ("ca", 1, "certs has an authority already; --renew"),
        ("ca --renew --retire", 2, "--renew and --retire are two steps"),
        ("ca --renew --dir other", 1, "other/ca.crt does not exist; `matchengine cert ca --dir other` makes"),
        ("node ../a", 2, "name: '../a' cannot stand in a certificate"),
        ("node alice", 1, "certs/alice is for trader alice; choose another name"),
        ("client nodeA --role admin", 1, "certs/nodeA is for node nodeA; choose another name"),
        ("client bob", 2, "--role"),
        ("client bob --role node", 2, '"node" for --role'),
        ("client bob --role viewer --days 0", 2, "--days: 0 is not a whole number from 1"),
        ("show other", 1, "other has no certificate"),
        ("check nowhere --tls certs/alice", 2, "address: 'nowhere' is not of the form host:port"),
        ("check 127.0.0.1:1", 2, "tls: there is no certificate to show; give its directory (option --tls)"),
        ("check 127.0.0.1:1 --tls certs/alice", 3, "nothing answers at 127.0.0.1:1: Connection refused"),
    ],
)
def test_what_is_refused_says_why(cert, line, code, words):
    for made in ("ca", "node nodeA", "client alice --role trader"):
        assert cert(made)[0] == 0
    found, text = cert(line)
    assert (found, words in " ".join(text.replace("│", " ").split())) == (code, True)


@pytest.mark.ci
def test_an_authority_is_replaced_in_steps(cert):
    for line in ("ca", "client alice --role trader", "client bob --role trader", "ca --renew", "show"):
        assert cert(line)[0] == 0
    assert cert("client alice --role trader")[0] == 0
    code, text = cert("ca --retire")
    assert code == 1 and "certs/bob/tls.crt is from an older authority" in text
    assert cert("client bob --role viewer")[0] == 0
    assert cert("ca --retire") == (0, "1 earlier authorities are no longer trusted")
    assert cert("show")[0] == 0


def test_a_certificate_is_revoked_as_the_refusal_advises(cert):
    for line in ("ca", "client bob --role trader", "ca --renew"):
        assert cert(line)[0] == 0
    assert "delete certs/bob to revoke it" in " ".join(cert("ca --retire")[1].split())
    shutil.rmtree("certs/bob")
    assert cert("ca --retire")[0] == 0


def test_without_cryptography_the_error_names_it(monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setitem(sys.modules, "cryptography", None)
    monkeypatch.delitem(sys.modules, "matchengine.replication.auth.authority", raising=False)
    monkeypatch.delattr("matchengine.replication.auth.authority", raising=False)
    assert main(["cert", "ca"]) == 3
    said = capsys.readouterr().err
    assert "the extra tls: " in said and sys.executable in said and "'cryptography>=" in said


async def test_a_check_finds_out_why_a_connection_fails(cert, certificates, tmp_path):
    ours, theirs = certificates / "ours", certificates / "theirs"
    mixed = shutil.copytree(theirs / "ada", tmp_path / "mixed")
    mixed.joinpath("ca.crt").write_bytes(b"".join((each / "ca.crt").read_bytes() for each in (ours, theirs)))
    (address,) = free_addresses(1)
    async with Node(NodeConfig("a", address, tmp_path / "a", bootstrap=True, tls=ours / "a"), Words()):
        accepted, foreign, refused = [
            await asyncio.to_thread(cert, f"check {address} --tls {each}")
            for each in (ours / "tom", theirs / "ada", mixed)
        ]
    assert accepted[0] == 0 and "node a at" in accepted[1] and "accepts trader tom, over TLSv1.3" in accepted[1]
    assert foreign[0] == 3 and "the certificate of the node at" in foreign[1] and "is not accepted" in foreign[1]
    assert refused[0] == 3 and "does not accept the certificate shown to it" in refused[1]


def test_a_check_recognises_what_does_not_talk_tls(cert, certificates):
    with socket.create_server(("127.0.0.1", 0)) as server:

        def answer():
            connection, _ = server.accept()
            with connection:
                connection.recv(1)
                connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")

        thread = threading.Thread(target=answer)
        thread.start()
        code, text = cert(f"check 127.0.0.1:{server.getsockname()[1]} --tls {certificates / 'ours/tom'}")
        thread.join()
    assert code == 3 and "does not talk TLS" in text and "started without --tls" in text
