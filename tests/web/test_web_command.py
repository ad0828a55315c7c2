"""What the command refuses before it listens."""

import json
import socket

import pytest

from matchengine.cli.exits import Exit
from matchengine.cli.main import main
from matchengine.web.keys import issue_key, read_keys


@pytest.mark.parametrize(
    ("options", "code", "text"),
    [
        (["--listen", "0.0.0.0:1"], Exit.USAGE, "give --https DIR, or --insecure"),
        (["--listen", "nowhere"], Exit.USAGE, "not of the form host:port"),
    ],
)
def test_addresses_are_checked(options, code, text, tmp_path, capsys):
    assert main(["web", "--keys", str(tmp_path / "keys"), *options]) == code
    assert text in capsys.readouterr().err


def test_a_port_in_use_is_told(tmp_path, capsys):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        assert main(["web", "--keys", str(tmp_path / "keys"), "--listen", address]) == Exit.FAILED
    assert f"--listen: cannot bind {address}: the port is in use" in capsys.readouterr().err


def test_a_printed_key_is_in_the_file(tmp_path, capsys):
    path = tmp_path / "keys"
    assert main(["access", "key", "7", "--keys", str(path), "--json"]) == Exit.OK
    printed = json.loads(capsys.readouterr().out)
    (kept,) = read_keys(path)
    assert (kept.account, kept.key, kept.secret) == (printed["account"], printed["apiKey"], printed["secret"])


def test_the_file_of_a_key_is_told(tmp_path, capsys, monkeypatch):
    """A gateway that was started in another folder does not know the key."""
    monkeypatch.chdir(tmp_path)
    assert main(["access", "key", "7"]) == Exit.OK
    assert str(tmp_path / "web-keys.json") in capsys.readouterr().out


def test_only_the_named_key_is_revoked(tmp_path, capsys):
    path = tmp_path / "keys"
    revoked, kept = issue_key(path, 7), issue_key(path, 7)
    codes = [main(["access", "revoke-key", revoked.key, "--keys", str(path)]) for _ in range(2)]
    assert (codes, read_keys(path)) == ([Exit.OK, Exit.FAILED], [kept])
    assert "is not in this file" in capsys.readouterr().err
