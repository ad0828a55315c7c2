"""The difference between a venue file and the files of keys and names.  One call makes all changes of a kind."""

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path

from matchengine.errors import RefusedError
from matchengine.gateways.web.desk.names import editing_names, read_names
from matchengine.gateways.web.server.keys import editing_keys, new_key, read_keys, revoked_keys
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.up.venue_file.changes import VenueChange, VenuePlan
from matchengine.up.venue_file.model import Roster, VenueFile
from matchengine.up.venue_file.roster import assign_accounts
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader


async def compare_names(
    venue: VenueFile, roster: Roster, keys: Path, reader: ExchangeReader, found: VenuePlan
) -> set[int]:
    """Add the roster's new names to a plan.  Returns the accounts of the people who have left the roster."""
    found.notes += roster.notes
    names = read_names(keys)
    declared = {"", *(account.name for account in venue.accounts)}
    taken = {key.account for key in read_keys(keys) if key.trader not in declared}
    try:
        assigned = await assign_accounts(roster, names, taken, reader)
    except RefusedError as error:
        found.obstacles.append(str(error))
        return set()
    new = {account: name for account, name in sorted(assigned.items()) if name != names.get(account)}
    store = partial(_store_names, keys, new, names)
    found.changes += [VenueChange("name", name, f"gets account {account}", store) for account, name in new.items()]
    vacated = {account for account in names.keys() - assigned.keys() if account in roster.accounts}
    for account in sorted(vacated):
        found.notes.append(f"{names[account]} is not in {roster.path}, and keeps account {account}, but no key")
    return vacated


async def _store_names(keys: Path, new: Mapping[int, str], old: Mapping[int, str], _client: ExchangeClient) -> None:
    with editing_names(keys) as names:
        for account, name in new.items():
            # Another run may have given an account without a name away since the plan.
            names.put(account, name, may_replace=account in old)


def compare_keys(venue: VenueFile, path: Path, vacated: set[int], found: VenuePlan) -> None:
    """Add to a plan the keys that the key file lacks, and those of ``vacated`` accounts that it still has."""
    present = read_keys(path) if venue.keys or vacated else []
    names = {each.key for each in present}
    revoked = set(revoked_keys(path))
    known = _KnownKeys(present)

    def has_left(key: ApiKey) -> bool:
        return not key.operator and key.account in vacated

    unwanted = [*filter(has_left, present)]
    lacking: list[ApiKey] = []
    store = partial(_store_keys, path, unwanted, lacking)
    found.changes += [VenueChange("key", key.owner, "revoke the key", store) for key in unwanted]
    for key in venue.keys:
        if has_left(key) or known.find(key):
            continue
        subject = f"{key.owner} ({key.trader})" if key.trader else key.owner
        if key.key in revoked:
            found.notes.append(f"{subject}: its key was revoked, and is not added again; give it another api_key")
        else:
            text = "replace the key" if key.key in names else "add the key" if key.key else "make a key"
            found.changes.append(VenueChange("key", subject, text, store))
            lacking.append(key)


def keys_of(venue: VenueFile, keys: Path) -> list[ApiKey]:
    """Those keys of a venue file that the key file at ``keys`` has."""
    known = _KnownKeys(read_keys(keys))
    return [key for wanted in venue.keys if (key := known.find(wanted))]


class _KnownKeys:
    """The keys of a key file, as a venue file asks for them."""

    def __init__(self, keys: Iterable[ApiKey]) -> None:
        self._all: set[ApiKey] = set()
        self._first_by_kind: dict[tuple[object, ...], ApiKey] = {}
        for key in keys:
            self._all.add(key)
            self._first_by_kind.setdefault(_kind_of(key), key)

    def find(self, wanted: ApiKey) -> ApiKey | None:
        """The key itself if the venue file gives it, or else the first one of its owner and kind."""
        if wanted.key:
            return wanted if wanted in self._all else None
        return self._first_by_kind.get(_kind_of(wanted))


def _kind_of(key: ApiKey) -> tuple[object, ...]:
    return key.account, key.trader, key.operator, key.public_key


async def _store_keys(
    path: Path, unwanted: Sequence[ApiKey], lacking: Sequence[ApiKey], _client: ExchangeClient
) -> None:
    # Another run may have made any of these changes since the plan.
    with editing_keys(path) as keys:
        for key in unwanted:
            if keys.get(key.key) == key:
                del keys[key.key]
        known = _KnownKeys(keys.values())
        for wanted in lacking:
            if wanted.key:
                keys[wanted.key] = wanted
            elif not known.find(wanted):
                key = new_key(wanted.account, wanted.trader, public_key=wanted.public_key, operator=wanted.operator)
                keys[key.key] = key
