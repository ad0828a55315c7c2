"""Whom a certificate is for: a role and a name, written as a SPIFFE URI."""

import re
from enum import IntEnum
from typing import Final

import msgspec

_PREFIX: Final = "spiffe://matchengine/"
#: What may stand in a URI and in the name of a host without being escaped.
_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}")
#: Longer names of clients would leave too little room in the names of their sessions.
_MAX_CLIENT_NAME: Final = 32

#: The host name in every node's certificate.  Clients, which follow the leader from node to node, ask for it.
ANY_NODE: Final = "nodes.matchengine"


def is_name(name: str) -> bool:
    """Whether a node or a client can have this name."""
    return bool(_NAME.fullmatch(name))


class AccessRole(IntEnum):
    """What a certificate allows; see :meth:`includes`."""

    VIEWER = 1
    TRADER = 2
    ADMIN = 3
    NODE = 4
    FUNDER = 5
    GUEST = 6

    def includes(self, other: AccessRole) -> bool:
        """Whether this role may do all that ``other`` may.

        Everyone is a guest, traders and funders are viewers, and an administrator is both.  A node may do everything:
        as a leader, it could write any command into the log.
        """
        if self is AccessRole.ADMIN:
            return other is not AccessRole.NODE
        if self is AccessRole.GUEST:
            return other is AccessRole.GUEST
        return self is AccessRole.NODE or other in (self, AccessRole.VIEWER, AccessRole.GUEST)


class Identity(msgspec.Struct, frozen=True):
    """A node, by its id, or a client, by a name of its operator's choice.  ValueError for a name that cannot be one."""

    role: AccessRole
    name: str

    def __post_init__(self) -> None:
        most = 63 if self.role is AccessRole.NODE else _MAX_CLIENT_NAME
        if not _NAME.fullmatch(self.name) or len(self.name) > most:
            raise ValueError(
                f"name: {self.name[:80]!r} cannot stand in a certificate; it has 1 to {most} letters, digits, `.`, `-` "
                "and `_`, and does not begin with `.` or `-`"
            )

    def __str__(self) -> str:
        return f"{self.role.name.lower()} {self.name}"

    @property
    def uri(self) -> str:
        """How a certificate names it."""
        return f"{_PREFIX}{self.role.name.lower()}/{self.name}"


def is_client_name(name: str) -> bool:
    """Whether a client can have this name."""
    return bool(_NAME.fullmatch(name)) and len(name) <= _MAX_CLIENT_NAME


def parse_identity(uri: str) -> Identity:
    """The identity with this URI; ValueError for any other text."""
    role, slash, name = uri.removeprefix(_PREFIX).partition("/")
    if not uri.startswith(_PREFIX) or not slash or role.upper() not in AccessRole.__members__ or role != role.lower():
        roles = ", ".join(each.name.lower() for each in AccessRole)
        raise ValueError(f"{uri[:160]!r} is not {_PREFIX}ROLE/NAME with one of the roles {roles}")
    return Identity(AccessRole[role.upper()], name)


def session_name(identity: str, given: str) -> str:
    """The name of a client's session: its identity, ``""`` without certificates, and the name that it gives."""
    return f"{identity}/{given}" if identity and given else identity or given


def owner_of(name: str) -> str:
    """The identity to which a session with this name belongs."""
    return name.partition("/")[0]


def is_client(identity: str) -> bool:
    """Whether this identity, as in ``trader alice``, has limits: it is neither ``""`` nor that of a node."""
    return identity.partition(" ")[0] not in ("", AccessRole.NODE.name.lower())


def may_act_as(identity: str, role: AccessRole) -> bool:
    """Whether this identity, as in ``trader alice``, includes the role.  So does ``""``, for no certificates."""
    return not identity or AccessRole[identity.partition(" ")[0].upper()].includes(role)


def node_name(node_id: str) -> str:
    """The name in the certificate of a node: its id without the suffix, as in ``nodeA+5f3a9c01``, of its directory."""
    return node_id.partition("+")[0]


def host_of(node_id: str) -> str:
    """The host name that only the certificate of this node has."""
    return f"{node_name(node_id)}.{ANY_NODE}"
