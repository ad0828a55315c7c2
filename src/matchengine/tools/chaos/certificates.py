"""The certificates of a run.

Rules of this file.  Each program gets the role that the security guide gives it, and never a higher one: nodes treat
the requests of a trader differently, so an administrator's certificate would hide faults.
"""

from collections.abc import Iterable, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Final

from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.venue.client.exchange import ExchangeClient

if TYPE_CHECKING:
    from matchengine.replication.auth.authority import Authority

#: The package that makes them, which is optional.
_PACKAGE: Final = "cryptography"
_DAYS: Final = 365


class Certificates:
    """An authority in ``directory``.

    Its methods return the directory of a new certificate, or ``""`` if the package that makes them is not installed:
    then the run has none.
    """

    def __init__(self, directory: Path) -> None:
        self._authority: Authority | None = None
        if find_spec(_PACKAGE) is not None:
            from matchengine.replication.auth.authority import found_authority  # noqa: PLC0415 - optional

            self._authority = found_authority(directory, _DAYS)
        self._grants: dict[str, list[tuple[int, int]]] = {}
        #: Of the operator, who may do everything.
        self.operator = self.admin("operator")

    def node(self, node_id: str) -> str:
        """The certificate of a node."""
        return self._issue(AccessRole.NODE, node_id)

    def admin(self, name: str, hosts: Sequence[str] = ()) -> str:
        """The certificate of an exporter, or of a FIX gateway that clients reach at ``hosts``."""
        return self._issue(AccessRole.ADMIN, name, hosts)

    def funder(self) -> str:
        """The certificate of the payment system."""
        return self._issue(AccessRole.FUNDER, "bank")

    def trader(self, name: str, accounts: Iterable[int]) -> str:
        """The certificate of a trader or a web gateway, to which :meth:`grant_all` grants the ``accounts``."""
        self.add_grant(name, accounts)
        return self._issue(AccessRole.TRADER, name)

    def add_grant(self, name: str, accounts: Iterable[int]) -> None:
        """Let :meth:`grant_all` grant accounts to a trader, who may have an API key instead of a certificate."""
        self._grants[name] = [(account, account) for account in accounts]

    async def grant_all(self, addresses: Sequence[str], timeout_s: float) -> None:
        """Grant all traders their accounts, before any client connects; raises NoLeaderError."""
        async with ExchangeClient(
            addresses, name="grants", timeout_s=timeout_s, tls=self.operator, recv_window_s=None
        ) as client:
            for name, accounts in self._grants.items():
                await client.grant(name, accounts)

    def _issue(self, role: AccessRole, name: str, hosts: Sequence[str] = ()) -> str:
        return "" if self._authority is None else str(self._authority.issue(Identity(role, name), hosts, _DAYS))


def trader_name(account: int) -> str:
    """The name of the trader with this account."""
    return f"t{account}"
