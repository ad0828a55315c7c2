"""Addresses of the form host:port."""

import pytest

from matchengine.util.addresses import parse_address


@pytest.mark.parametrize(
    ("text", "host", "port"),
    [
        ("127.0.0.1:7001", "127.0.0.1", 7001),
        ("node_1.example:65535", "node_1.example", 65535),
        ("localhost:0", "localhost", 0),
        ("[::]:1", "::", 1),
        ("[::ffff:10.0.0.1]:1", "::ffff:10.0.0.1", 1),
        ("[fe80::1%Eth0]:1", "fe80::1%Eth0", 1),
    ],
)
def test_an_address_is_split_and_joined(text: str, host: str, port: int) -> None:
    assert parse_address(text) == (host, port)
    assert str(parse_address(text)) == text


@pytest.mark.parametrize(
    "text",
    [
        *("", "host", "host:", ":1", "host:65536", "host:-1", "host:\N{SUPERSCRIPT TWO}", "::1:1", "[::1]", "[::1:1"),
        *("unix:/run/node", "dns:///host:1", "ipv4:127.0.0.1:1", "http://host:1"),
        *("user@host:1", "@host:1", "host:1/", "host:1?", "host:1#", "ho\nst:1"),
    ],
)
def test_anything_else_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is not of the form host:port"):
        parse_address(text)
