"""Certificates for the nodes and clients of a run."""

from __future__ import annotations

from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Final

from matchengine.replication.auth.identity import AccessRole, Identity

if TYPE_CHECKING:
    from matchengine.replication.auth.authority import Authority

#: The package that makes them, which is optional.
_PACKAGE: Final = "cryptography"
_DAYS: Final = 2


class Certificates:
    """An authority in ``folder``.

    Each method returns the folder of a certificate, or ``""`` if the package that makes them is not installed: then the
    run has none.
    """

    def __init__(self, folder: Path) -> None:
        self._authority: Authority | None = None
        if find_spec(_PACKAGE) is not None:
            from matchengine.replication.auth.authority import found_authority  # noqa: PLC0415 - optional

            self._authority = found_authority(folder, _DAYS)
        #: Of the operator, who may do everything.
        self.operator = self._issue(AccessRole.ADMIN, "operator")

    def node(self, node_id: str) -> str:
        """That of a node."""
        return self._issue(AccessRole.NODE, node_id)

    def trader(self, account: int) -> str:
        """That of the trader for whom :func:`trader_name` gives the name."""
        return self._issue(AccessRole.TRADER, trader_name(account))

    def _issue(self, role: AccessRole, name: str) -> str:
        return "" if self._authority is None else str(self._authority.issue(Identity(role, name), (), _DAYS))


def trader_name(account: int) -> str:
    """The name of the trader with this account."""
    return f"t{account}"
