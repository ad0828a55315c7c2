"""The rules for a cluster's members, and for changing one of them at a time (thesis section 4.1)."""

from matchengine.replication.raft.configuration import MAX_SERVERS, MAX_TEXT_BYTES, encode_configuration
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.types import MAX_ENTRY_BYTES, Configuration, Server, ServerId, Suffrage


def check_configuration(configuration: Configuration) -> None:
    """Raise ValueError if the configuration has invalid members (see :func:`check_members`) or is too large."""
    # The decoder limits the number of servers too, so an entry with more could be written but never read back.
    if len(configuration.servers) > MAX_SERVERS:
        raise ValueError(f"{len(configuration.servers)} servers in configuration are more than {MAX_SERVERS}")
    check_members(configuration)
    size = len(encode_configuration(configuration))
    if size > MAX_ENTRY_BYTES:
        raise ValueError(f"configuration of {size} bytes is above the limit of an entry, {MAX_ENTRY_BYTES}")


def check_members(configuration: Configuration) -> None:
    """Raise ValueError unless ids and addresses are present, unique and short enough, and there is a voter."""
    ids: set[str] = set()
    addresses: set[str] = set()
    for server in configuration.servers:
        _check_name("ID", server.id, ids)
        # With two ids at one address, one process would count twice in a majority.
        _check_name("address", server.address, addresses)
    # Without a voter nothing could be committed, not even the change that adds one.
    if not configuration.voters():
        raise ValueError("need at least one voter in configuration")


def _check_name(what: str, name: str, seen: set[str]) -> None:
    if not name:
        raise ValueError(f"empty {what} in configuration")
    if len(name.encode()) > MAX_TEXT_BYTES:
        raise ValueError(f"{what} in configuration is longer than {MAX_TEXT_BYTES} bytes")
    if name in seen:
        raise ValueError(f"found duplicate {what} in configuration: {name}")
    seen.add(name)


def changed(configuration: Configuration, change: ChangeMembership) -> Configuration:
    """The configuration after one change; raises ValueError if it would break a rule.

    One server at a time, so that every majority of the old configuration shares a server with every majority of the new
    one (thesis section 4.1).  Demoting or removing an absent server changes nothing, as in HashiCorp Raft.
    """
    match change.kind:
        case ChangeKind.ADD_VOTER:
            servers = _put(configuration, Server(change.server_id, change.address))
        case ChangeKind.ADD_NONVOTER:
            servers = _put(configuration, _nonvoter(configuration, change))
        case ChangeKind.DEMOTE_VOTER:
            servers = tuple(_demoted(s) if s.id == change.server_id else s for s in configuration.servers)
        case ChangeKind.REMOVE_SERVER:
            servers = _without(configuration, change.server_id)
    result = Configuration(servers)
    # Check the resulting configuration: a duplicate address or the loss of the last voter is visible only there.
    check_configuration(result)
    return result


def _nonvoter(configuration: Configuration, change: ChangeMembership) -> Server:
    """A voter that is added as a non-voter stays a voter, as in HashiCorp Raft; only its address changes."""
    present = configuration.get(change.server_id)
    suffrage = Suffrage.NONVOTER if present is None else present.suffrage
    return Server(change.server_id, change.address, suffrage)


def _put(configuration: Configuration, server: Server) -> tuple[Server, ...]:
    if configuration.get(server.id) is None:
        return (*configuration.servers, server)
    return tuple(server if s.id == server.id else s for s in configuration.servers)


def _demoted(server: Server) -> Server:
    return Server(server.id, server.address, Suffrage.NONVOTER)


def _without(configuration: Configuration, server_id: ServerId) -> tuple[Server, ...]:
    return tuple(s for s in configuration.servers if s.id != server_id)
