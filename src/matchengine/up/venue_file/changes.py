"""The changes that a venue file needs, and how they are sent.

Rules of this file.  A subject's changes are made one after another, and so are the kinds of subjects.  Neighbouring
subjects of one kind do not depend on each other, so their calls are sent together.  A session executes calls in the
order in which they were made, so assets and instruments get their numbers in the order of the file.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from itertools import batched, groupby, zip_longest
from typing import Final

import msgspec

from matchengine.errors import FundingError, RefusedError
from matchengine.replication.client.commands.session import WINDOW
from matchengine.venue.client.exchange import ExchangeClient

#: How many refusals, and how many subjects with changes left, an error names.
_MAX_NAMED: Final = 10

type Call = Callable[[ExchangeClient], Awaitable[object]]


class VenueChange(msgspec.Struct, frozen=True):
    """What happens to a subject such as ``instrument ACME``.  Changes with the same ``make`` take one call."""

    kind: str
    subject: str
    text: str
    make: Call


class VenuePlan(msgspec.Struct):
    """The ``changes`` in order, ``notes`` on differences that stay, and ``obstacles``, with which nothing is done."""

    addresses: str
    tls: str
    changes: list[VenueChange] = []
    notes: list[str] = []
    obstacles: list[str] = []
    #: The file's assets that are retired.  The plan leaves them out, with their instruments and funds.
    retired: list[str] = []


async def apply(planned: VenuePlan) -> None:
    """Make the changes.  RefusedError for an obstacle, and for the first changes that the exchange refuses."""
    if planned.obstacles:
        raise RefusedError("\n".join([*planned.obstacles, "nothing was changed"]))
    if not planned.changes:
        return
    made: set[Call] = set()
    async with ExchangeClient(planned.addresses, tls=planned.tls, name="apply", recv_window_s=None) as client:
        for wave in _waves(planned.changes):
            outcomes = await asyncio.gather(*(each.make(client) for each in wave), return_exceptions=True)
            refusals: dict[VenueChange, Exception] = {}
            for change, outcome in zip(wave, outcomes, strict=True):
                if isinstance(outcome, RefusedError | FundingError):
                    refusals[change] = outcome
                elif isinstance(outcome, BaseException):
                    raise outcome
                else:
                    made.add(change.make)
            if refusals:
                raise RefusedError(_account_of(planned.changes, made, refusals)) from next(iter(refusals.values()))


def _waves(changes: Sequence[VenueChange]) -> Iterator[list[VenueChange]]:
    """The first change of each call, in lists that can be sent together."""
    first_of_call: dict[Call, VenueChange] = {}
    for change in changes:
        first_of_call.setdefault(change.make, change)
    for _, of_kind in groupby(first_of_call.values(), lambda each: each.kind):
        by_subject = ([*own] for _, own in groupby(of_kind, lambda each: each.subject))
        # A call beyond the session's window would spend its timeout in the queue.
        for neighbours in batched(by_subject, WINDOW, strict=False):
            for wave in zip_longest(*neighbours):
                yield [each for each in wave if each is not None]


def _account_of(
    changes: Sequence[VenueChange], made: Collection[Call], refusals: Mapping[VenueChange, Exception]
) -> str:
    """What was refused, what was done, and what is left."""
    lines = [f"{change.subject}: {change.text}: {error}" for change, error in refusals.items()][:_MAX_NAMED]
    left = [each for each in changes if each.make not in made]
    subjects = [*dict.fromkeys(each.subject for each in left)]
    named = ", ".join(subjects[:_MAX_NAMED])
    if further := subjects[_MAX_NAMED:]:
        named += f" and {len(further)} more"
    lines.append(f"{len(changes) - len(left)} of {len(changes)} changes were made; the others are for {named}")
    lines.append("the next run makes them, and `matchengine apply --dry-run` lists them")
    return "\n".join(lines)
