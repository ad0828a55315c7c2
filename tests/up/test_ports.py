"""``up`` depends on no port that the user did not choose, and uses each port that the user chose."""

import errno
import socket

import pytest

from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError
from matchengine.up.directory import settle_addresses
from matchengine.up.venue_file import reading
from matchengine.up.venue_file.inheritance import BUILT_IN
from matchengine.up.venue_file.reading import read_venue

ONE_NODE = "accounts.a = { number = 1, fix = true }\n[venue]\nnodes = 1\n"
REASONS = {errno.EACCES: "the system has reserved the port", errno.EADDRINUSE: "the port is in use"}


@pytest.fixture
def usual(monkeypatch):
    """The usual address of each key.  They are free ones here, because the real ones may be in use."""
    addresses = dict(zip(("port", "web", "fix"), free_addresses(3), strict=True))
    monkeypatch.setattr(reading, "_USUAL_PORTS", {key: port_of(address) for key, address in addresses.items()})
    return addresses


@pytest.fixture
def refused(monkeypatch):
    """The error number with which the system refuses to bind a port, by port."""
    numbers = {}
    bind = socket.socket.bind

    def refuse(unbound, address):
        if address[1] in numbers:
            raise OSError(numbers[address[1]], "refused")
        bind(unbound, address)

    monkeypatch.setattr(socket.socket, "bind", refuse)
    return numbers


def port_of(address):
    return int(address.rpartition(":")[2])


def start(directory, text):
    """The addresses of a start by key, and its warnings."""
    file = read_venue(directory / "venue.toml", text)
    file.up.directory.mkdir(exist_ok=True)
    events = []
    chosen = settle_addresses(file, events.append)
    (file.up.directory / "node1").mkdir(exist_ok=True)
    return {"port": chosen.nodes[0], "web": chosen.web, "fix": chosen.fix}, [event.text for event in events]


@pytest.mark.parametrize("name", BUILT_IN)
def test_no_built_in_file_chooses_a_port(name):
    file = read_venue(BUILT_IN[name])
    assert file.unchosen_ports == {"port", "web", "fix"}
    assert (file.up.port, file.up.web, file.up.fix) == (50051, "127.0.0.1:8080", "127.0.0.1:9878")


@pytest.mark.parametrize(
    ("written", "address", "is_chosen"),
    [
        ("localhost", "localhost:8080", False),
        ("[::1]", "[::1]:8080", False),
        ("[::1]:8080", "[::1]:8080", True),
        ("127.0.0.1:8080", "127.0.0.1:8080", True),
    ],
)
def test_a_host_alone_chooses_no_port(written, address, is_chosen):
    file = read_venue("venue.toml", f'venue.web = "{written}"')
    assert (file.up.web, "web" not in file.unchosen_ports) == (address, is_chosen)


def test_the_usual_ports_are_used_while_they_are_free(tmp_path, usual):
    assert start(tmp_path, ONE_NODE) == (usual, [])
    assert start(tmp_path, ONE_NODE) == (usual, [])


@pytest.mark.parametrize("number", REASONS, ids=errno.errorcode.get)
@pytest.mark.parametrize("key", ["port", "web", "fix"])
def test_a_usual_port_that_is_refused_is_replaced_with_a_warning(tmp_path, usual, refused, key, number):
    refused[port_of(usual[key])] = number
    first, (warning,) = start(tmp_path, ONE_NODE)
    assert [each for each in usual if first[each] != usual[each]] == [key]
    assert warning.startswith(f"{usual[key]} cannot be used ({REASONS[number]}")
    assert (f"--addresses {first[key]}" if key == "port" else f'{key} = "{first[key]}"') in warning
    assert start(tmp_path, ONE_NODE)[0] == first


def test_all_nodes_move_if_one_of_their_ports_is_refused(tmp_path, usual, refused):
    refused[port_of(usual["port"])] = errno.EACCES
    file = read_venue(tmp_path / "venue.toml", 'venue = { directory = ".", web = "127.0.0.1:0" }')
    events = []
    nodes = settle_addresses(file, events.append).nodes
    assert len(set(nodes) - {usual["port"]}) == 3
    assert events[0].text.endswith(f"--addresses {','.join(nodes)}")


def test_a_gateway_returns_to_its_usual_port_unless_the_file_keeps_the_other_and_nodes_stay(tmp_path, usual, refused):
    refused.update(dict.fromkeys(map(port_of, usual.values()), errno.EACCES))
    first, _ = start(tmp_path, ONE_NODE)
    refused.clear()
    later, (warning,) = start(tmp_path, f'{ONE_NODE}fix = "{first["fix"]}"')
    assert later == first | {"web": usual["web"]}
    assert warning.endswith(f"--addresses {first['port']}")


@pytest.mark.parametrize("key", ["port", "web", "fix"])
def test_a_chosen_port_that_is_reserved_fails_with_a_remedy_that_works(tmp_path, usual, refused, key):
    refused[port_of(usual[key])] = errno.EACCES
    value = port_of(usual[key]) if key == "port" else f'"{usual[key]}"'
    with pytest.raises(RefusedError, match=rf"venue\.{key}.*: the system has reserved the port, as Windows") as caught:
        start(tmp_path, f"{ONE_NODE}{key} = {value}")
    assert "end the process" not in str(caught.value)
    remedy = str(caught.value).rpartition("; ")[2].partition(" in [venue]")[0]
    assert remedy == ("port = 0" if key == "port" else f'{key} = "127.0.0.1:0"')
    assert start(tmp_path, ONE_NODE + remedy)[0][key] != usual[key]


def test_founded_nodes_never_move(tmp_path, usual, refused):
    start(tmp_path, ONE_NODE)
    refused[port_of(usual["port"])] = errno.EADDRINUSE
    with pytest.raises(RefusedError, match="keep the ports of their first start"):
        start(tmp_path, ONE_NODE)


def test_the_nodes_keep_their_ports_when_the_first_has_lost_its_directory(tmp_path):
    text = 'venue = { port = 0, web = "127.0.0.1:0" }'
    first, _ = start(tmp_path, text)
    data = read_venue(tmp_path / "venue.toml", text).up.directory
    (data / "node1").rename(data / "node2")
    again, _ = start(tmp_path, text)
    assert again["port"] == first["port"]
