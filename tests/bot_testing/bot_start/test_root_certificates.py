"""A bot loads root certificates only for connections that really use TLS."""

import json
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from matchengine.bot_testing.bot_start.preparation import prepare_bot
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.identity import AccessRole, Identity


@pytest.mark.ci
def test_redirected_connections_load_nothing_and_others_verify(tmp_path):
    server = Identity(AccessRole.VIEWER, "server")
    issued = [found_authority(tmp_path / name, 2).issue(server, ["localhost"], 1) for name in ("own", "other")]
    command = [sys.executable, Path(__file__).with_name("certificate_bot.py"), *issued]
    with socket.create_server(("127.0.0.1", 0)) as venue:
        bot = prepare_bot(tmp_path, url=f"http://127.0.0.1:{venue.getsockname()[1]}")
        output = subprocess.check_output(command, env=bot.environment, cwd=tmp_path)
    assert json.loads(output) == {
        "loaded for Binance": [0, 0],
        "listed": 1,
        **dict.fromkeys(("trusted", "trusted by default", "trusted in a loop")),
        **dict.fromkeys(("other authority", "other authority in a loop", "other name"), "SSLCertVerificationError"),
        "missing file": "FileNotFoundError",
    }
