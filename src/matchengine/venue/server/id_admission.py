"""Keeps the exchange's callers, and the accounts of its gateways, within their shares of the memory for keys.

Rules of this file.  An error would hold up a whole session, so a request above its share is logged as late.  It then
uses no key and never reaches the exchange, but a repetition is still recognized.

An operator must be able to block the accounts that have used up a gateway's share.  The key of a click belongs to no
account, so such keys then use a spare share.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections import OrderedDict, defaultdict
from collections.abc import Awaitable, Callable, Container, Iterable, Mapping
from contextlib import suppress
from functools import partial
from itertools import accumulate
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from matchengine.errors import BusyError
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, REPORT_BYTES, report_commands
from matchengine.replication.admission.caller import CALLER, share_holder
from matchengine.replication.contracts.levels import KEY_SHARES
from matchengine.replication.host.clock_watch import GivenClock
from matchengine.replication.host.id_shares import Reservation, from_spare_share
from matchengine.replication.ingress.request_ids import has_request_ids, names_for
from matchengine.replication.server.sessions import leader_time_ns, sessions_of
from matchengine.replication.sessions.envelopes import ANSWER
from matchengine.replication.sessions.keyed import OVERHEAD_BYTES, FirstAnswer, IdempotencyKey, KeptAnswer, bytes_of
from matchengine.replication.sessions.request_table import NO_OWNER, RequestTable
from matchengine.util.shielding import shielded
from matchengine.venue.server.request_tables import LONG_AGO_NS, all_late

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.replication.ingress.contracts import PendingOutcome
    from matchengine.replication.ingress.session_requests import NumberedRequest

#: For how many batches the reasons of their refusals are kept.  They are only needed until the response is written.
_MAX_REFUSED: Final = 1024


class IdAdmission:
    """Counts the ids of orders and fundings, and the keys of gateways, at ``node``."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._machine = sessions_of(node)
        self._shares = node.id_shares
        #: By session and sequence.
        self._refusals: OrderedDict[tuple[int, int], Mapping[int, str]] = OrderedDict()

    def refusals_of(self, request: NumberedRequest) -> Mapping[int, str]:
        """Why requests of a batch were logged as late: by account, or under NO_OWNER for the whole batch."""
        return self._refusals.get((request.session_id, request.sequence), {})

    async def propose(self, names: Iterable[bytes], propose: Callable[[], Awaitable[PendingOutcome]]) -> PendingOutcome:
        """Call ``propose`` once there is room for ids with these ``names``; BusyError above the caller's share."""
        return await self._with_room(self._of_caller(names), propose)

    async def propose_table(
        self, request: NumberedRequest, table: RequestTable, propose: Callable[..., Awaitable[PendingOutcome]]
    ) -> PendingOutcome:
        """Call ``propose`` with the ``table`` of a batch, in which the requests above a share are late."""
        # Keys are charged under the names that the log will have, or else a renamed key would cost its caller nothing.
        identity = CALLER.get()
        names = names_for(identity, table.keys)
        if has_request_ids(identity, names):
            reservation = self._of_caller(names)
        elif names and self._gateways_have_shares():
            reservation = self._of_gateway(names)
            if refused := self._refuse_accounts(request, table.owners):
                table = _late_for(refused, table)
        else:
            return await propose(table=table)
        try:
            return await self._with_room(reservation, partial(propose, table=table))
        except BusyError as error:
            self._note_refusals(request, {NO_OWNER: str(error)})
        if reservation.by_account is not None and NO_OWNER in table.owners:
            unowned = [name for name, owner in zip(names, table.owners, strict=True) if owner == NO_OWNER]
            spared = _late_for(set(table.owners) - {NO_OWNER}, table)
            with suppress(BusyError):
                return await self._with_room(self._of_no_account(unowned), partial(propose, table=spared))
        return await propose(table=all_late(table))

    async def propose_keyed(
        self,
        request: NumberedRequest,
        key: IdempotencyKey,
        account: int | None,
        propose: Callable[[int], Awaitable[PendingOutcome]],
        deadline_ns: int,
    ) -> PendingOutcome:
        """Call ``propose`` with the deadline of a batch with one ``key``; above a share, with one that has passed."""
        if not self._gateways_have_shares():
            return await propose(deadline_ns)
        (name,) = names_for(CALLER.get(), [key.name])
        logged_key = self._machine.first_answers.key_of(key._replace(name=name), account)
        reservation = self._of_gateway([logged_key.name])
        if not reservation.names:
            return await propose(deadline_ns)
        if account is not None and self._refuse_accounts(request, [account]):
            return await propose(LONG_AGO_NS)
        try:
            return await self._with_room(reservation, partial(propose, deadline_ns))
        except BusyError as error:
            self._note_refusals(request, {NO_OWNER: str(error)})
        if account is None:
            with suppress(BusyError):
                return await self._with_room(self._of_no_account(reservation.names), partial(propose, deadline_ns))
        return await propose(LONG_AGO_NS)

    def _gateways_have_shares(self) -> bool:
        # The clock of a test venue may stand still.  Its keys then never age, and have to displace each other.
        return self._machine.levels.library >= KEY_SHARES and not isinstance(self._node.group.clock, GivenClock)

    def _of_caller(self, names: Iterable[bytes]) -> Reservation:
        return Reservation(share_holder(), self._machine.first_answers.unknown_among(names))

    def _of_gateway(self, names: Iterable[bytes]) -> Reservation:
        return Reservation(share_holder(), self._machine.first_answers.unknown_among(names), _bytes_by_account)

    def _of_no_account(self, names: Iterable[bytes]) -> Reservation:
        return from_spare_share(share_holder(), self._machine.first_answers.unknown_among(names))

    def _refuse_accounts(self, request: NumberedRequest, accounts: Iterable[int]) -> Mapping[int, str]:
        refused = self._shares.refused_accounts(share_holder(), accounts, leader_time_ns(self._node))
        if refused:
            self._note_refusals(request, refused)
        return refused

    def _note_refusals(self, request: NumberedRequest, refusals: Mapping[int, str]) -> None:
        self._refusals[request.session_id, request.sequence] = refusals
        if len(self._refusals) > _MAX_REFUSED:
            self._refusals.popitem(last=False)

    async def _with_room(
        self, reservation: Reservation, propose: Callable[[], Awaitable[PendingOutcome]]
    ) -> PendingOutcome:
        while not self._shares.try_reserve(reservation, leader_time_ns(self._node)):
            await self._shares.wait_for_release()
        try:
            outcome = asyncio.ensure_future(await propose())
        except BaseException:
            self._shares.release(reservation)
            raise
        outcome.add_done_callback(lambda _: self._shares.release(reservation))
        # The keys count against their caller even if it hangs up.
        return shielded(outcome)


def _late_for(accounts: Container[int], table: RequestTable) -> RequestTable:
    rows = zip(table.owners, table.deadlines, strict=True)
    return replace(table, deadlines=[LONG_AGO_NS if owner in accounts else each for owner, each in rows])


def _bytes_by_account(kept: KeptAnswer) -> Mapping[int, int]:
    """What each account's requests take of an answer, with all the reports that their commands have caused."""
    if isinstance(kept, FirstAnswer):
        return {} if kept.owner is None else {kept.owner: bytes_of(kept)}
    commands = report_commands(memoryview(kept.answer)[ANSWER.size + ANSWER_HEADER_BYTES :])
    found: defaultdict[int, int] = defaultdict(int)
    first_report = 0
    for account, end_command in zip(kept.owners, accumulate(kept.sizes), strict=True):
        end_report = bisect_left(commands, end_command, first_report)
        found[account] += OVERHEAD_BYTES + (end_report - first_report) * REPORT_BYTES
        first_report = end_report
    found.pop(NO_OWNER, None)
    return found
