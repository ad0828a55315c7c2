"""A request, by REST or by WebSocket."""

from collections.abc import Callable
from hashlib import blake2b
from math import inf
from secrets import token_bytes
from typing import Any, Final, NamedTuple

from matchengine.gateways.web.server.api_errors import NOT_PERMITTED, ApiError
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.windows import Window

#: With this header, a test venue's advance ends when its connection does.
ENDS_ON_CLOSE_HEADER: Final = "X-Matchengine-End-On-Close"
#: Of an IdempotencyKey in the protocol.
_NAME_BYTES: Final = 16


def random_name() -> bytes:
    """A name for a request that repeats no other."""
    return token_bytes(_NAME_BYTES)


class Call(NamedTuple):
    """The parameters of a request, and the account that has signed it; 0 without a signature.

    From ``deadline_s`` on, a time of the event loop, nothing more must be sent to the exchange for it.
    ``client`` is the name under which it counts for the limits, and ``key`` has signed it.  ``name`` is the same
    in all repetitions of a signed request, and in no other request of the account.  Accounts with the same secret can
    have the same name.  It must not change between versions, because a repetition may reach an older gateway.
    """

    parameters: Parameters
    account: int = 0
    deadline_s: float = inf
    client: str = ""
    key: ApiKey | None = None
    name: bytes = b""
    #: Whether the detail of a rejection is to have the figures of its rule.
    wants_figures: bool = False
    #: Whether the key file has another account for which the same request would have the same name.
    is_name_shared: bool = False
    #: Its ``recvWindow``.  The cluster executes none of its commands after that.
    window: Window | None = None
    #: Its ``timestamp``.
    signed_ns: int = 0
    #: Gives a name that no other request has.
    new_name: Callable[[], bytes] = random_name
    #: Whether the page has signed it.  Browsers and proxies resend by themselves, so equal bytes are always one click.
    is_click: bool = False

    @property
    def trader(self) -> str:
        """The trader for whom the key was made, or ``""``."""
        return "" if self.key is None else self.key.trader

    def require_role(self, *, is_operator: bool | None = False) -> None:
        """Raise ApiError if the call is signed with a key of the other role; None admits both."""
        if self.key is not None and is_operator not in (None, bool(self.key.operator)):
            needed = "an operator" if is_operator else "an account"
            raise ApiError(
                *NOT_PERMITTED, detail=f"this is a key of {self.key.owner}; the method needs one of {needed}"
            )

    def command(self, **fields: Any) -> pb.Command:
        """A command for the account and the trader of the key."""
        return pb.Command(account=self.account, trader=self.trader, **fields)

    def as_new(self) -> Call:
        """The call as one that repeats no other, unless it is a click: a bot may mean two equal orders at once."""
        return self if self.is_click else self._replace(name=self.new_name())

    def idempotency_key(self, step: str) -> pb.IdempotencyKey:
        """The key of one of the call's commands.  It is a hash, because no signature may get into the log."""
        return pb.IdempotencyKey(name=self._hash(f"key of {step}"), made_time=self.signed_ns)

    def client_id(self, purpose: str) -> str:
        """An id in the place of one that the caller has not chosen; the same in all repetitions."""
        return f"web-{self._hash(f'id of {purpose}').hex()[:22]}"

    def _hash(self, text: str) -> bytes:
        return blake2b(text.encode(), key=self.name, digest_size=_NAME_BYTES).digest()
