"""Revokes the accounts of traders and grants them again while they trade, and judges their orders and reads."""

import asyncio
import contextlib
import math
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from random import Random
from typing import Final

import msgspec

from matchengine.errors import ForbiddenError, MatchEngineError
from matchengine.exchange.types import Reason
from matchengine.tools.chaos.call_history import Record, Submit, words
from matchengine.tools.chaos.certificates import trader_name
from matchengine.tools.chaos.pace import pace
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader

_OPEN_S: Final = 5.0
_READ_S: Final = 1.0
_GRANTED_S: Final = (0.2, 1.5)
_REVOKED_S: Final = (0.1, 0.8)


class Revocation(msgspec.Struct):
    """When the account was to be revoked and was, and when it was to be granted again and was, in nanoseconds."""

    account: int
    asked: float
    revoked: float = math.inf
    returns: float = math.inf
    granted: float = math.inf


class GrantChanges:
    """Revokes the account of one trader after the other; ``tls`` is the operator's certificate.

    ``traders`` are the accounts, each with the certificate of its trader.  Without certificates, everybody may act for
    all accounts, and nothing changes.
    """

    def __init__(self, addresses: Sequence[str], traders: Mapping[int, str], chance: Random, tls: str) -> None:
        self._addresses = addresses
        self._traders = traders
        self._accounts = tuple(traders)
        self._chance = chance
        self._tls = tls
        self._reserved: set[int] = set()
        self.revocations: list[Revocation] = []
        #: Calls that were refused as a whole, so that they are not part of the history.
        self.refused: list[Record] = []
        self._wrong_reads: list[str] = []

    # --- changing --------------------------------------------------------------------------

    def reserve(self, account: int) -> bool:
        """Keep the account as it is until :meth:`release`; False if it may be revoked just now."""
        is_free = account not in self._reserved
        self._reserved.add(account)
        return is_free

    def release(self, account: int) -> None:
        """Let the account be revoked again."""
        self._reserved.discard(account)

    async def run(self) -> None:
        """Revoke one account after the other, until cancelled."""
        while self._tls:
            await pace(self._chance.uniform(*_GRANTED_S))
            account = self._chance.choice(self._accounts)
            if self.reserve(account):
                await self._revoke(Revocation(account, time.monotonic_ns()))
                self.release(account)

    async def _revoke(self, change: Revocation) -> None:
        self.revocations.append(change)
        await self._set(change.account, is_grant=False)
        change.revoked = time.monotonic_ns()
        await asyncio.gather(self._read_all(change.account), asyncio.sleep(self._chance.uniform(*_REVOKED_S)))
        change.returns = time.monotonic_ns()
        await self._set(change.account, is_grant=True)
        change.granted = time.monotonic_ns()

    async def _set(self, account: int, *, is_grant: bool) -> None:
        """Grant or revoke an account, again and again until that is acknowledged."""
        while True:
            with contextlib.suppress(MatchEngineError):
                async with self._client() as client:
                    call = client.grant if is_grant else client.revoke
                    await call(trader_name(account), [(account, account)])
                    return
            await asyncio.sleep(0.1)

    def _client(self) -> ExchangeClient:
        return ExchangeClient(self._addresses, name="grants", timeout_s=_OPEN_S, tls=self._tls, recv_window_s=None)

    # --- judging ---------------------------------------------------------------------------

    async def _read_all(self, revoked: int) -> None:
        """Read all accounts in one message, as the trader of the revoked one.  Only that read has to be refused."""
        addresses = self._chance.sample(self._addresses, len(self._addresses))
        accounts = self._chance.sample(self._accounts, len(self._accounts))

        async def read(reader: ExchangeReader) -> None:
            try:
                await reader.account_status()
            except ForbiddenError as error:
                if reader.account != revoked:
                    self._wrong_reads.append(
                        f"a read was refused although account {reader.account} was granted: {error}"
                    )
            except MatchEngineError:
                pass  # no node has answered in time
            else:
                if reader.account == revoked:
                    self._wrong_reads.append(f"a read was answered although account {revoked} was revoked")

        async with ExchangeReader(addresses, timeout_s=_READ_S, tls=self._traders[revoked]) as reader:
            await asyncio.gather(*(read(reader.for_account(account)) for account in accounts))

    def problems(self, records: Iterable[Record]) -> Iterator[str]:
        """Reads, and calls of ``records``, that were executed without a grant, and refused ones that had one."""
        yield from self._wrong_reads
        for record in records:
            call = record.operation
            if isinstance(call.call, Submit) and call.end is not None:
                for change in self._of(call.client):
                    if change.revoked < call.start and call.end < change.returns:
                        yield f"executed although account {call.client} was revoked: {words(call.call)}"
        for record in self.refused:
            call = record.operation
            assert call.end is not None
            if not any(change.asked < call.end and call.start < change.granted for change in self._of(call.client)):
                yield f"refused although account {call.client} was granted: {words(call.call)}"

    def _of(self, account: int) -> Iterator[Revocation]:
        return (change for change in self.revocations if change.account == account)


def is_refused(reasons: Iterable[str]) -> bool:
    """Whether a call was refused because its account is not granted."""
    return Reason.ACCOUNT_NOT_GRANTED.name in reasons
