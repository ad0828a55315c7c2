"""The gateway's keys: a file with a secret or a public key for each, and the account or the operator who has it.

The secrets are in it as they are, because a signature cannot be checked without them.  Only the owner may read it.
The file is a list of records, each with its format version.
"""

import logging
import os
import re
import secrets
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from msgspec import UNSET, UnsetType

from matchengine.errors import RefusedError
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.util import system
from matchengine.util.decoded_types import prepared
from matchengine.util.durable_files import make_directory, replace_file
from matchengine.util.user_files import decode_text

logger = logging.getLogger(__name__)

#: The format version in which records are written.
_VERSION: Final = 3
#: What a header of HTTP can carry.
_KEY: Final = re.compile(r"[!-~]{1,256}")
#: Enough for a million keys.
_MAX_BYTES: Final = 512 * 2**20
_REVOKED: Final = "revoked"
#: The files beside the key file have no secrets, and a gateway has to read them also if root has made them.
BESIDE_MODE: Final = 0o644
#: See :func:`accept_any_mode`.
_OF_ANY_MODE: Final[set[Path]] = set()


class _Head(msgspec.Struct):
    """What a record of any version has."""

    version: int = 1


class _Grant(msgspec.Struct):
    trader: str
    account: int


class _Record(msgspec.Struct, kw_only=True):
    """A key in the file.  Each version has added fields, so this reads them all.

    It has an ``account``, a ``grant`` or an ``operator``, and a ``secret`` or a ``public_key``.
    """

    version: int = 1
    key: str
    secret: str | UnsetType = UNSET
    public_key: str | UnsetType = UNSET
    account: int | UnsetType = UNSET
    grant: _Grant | UnsetType = UNSET
    operator: str | UnsetType = UNSET

    @staticmethod
    def of(key: ApiKey) -> _Record:
        """The record of a key."""
        return _Record(
            version=_VERSION,
            key=key.key,
            secret=UNSET if key.public_key else key.secret,
            public_key=key.public_key or UNSET,
            account=UNSET if key.operator or key.trader else key.account,
            grant=_Grant(key.trader, key.account) if key.trader else UNSET,
            operator=key.operator or UNSET,
        )

    def api_key(self) -> ApiKey:
        """The key; ValueError if nothing can sign for it, or if it is nobody's."""
        if not (self.secret or self.public_key or "").strip():
            raise ValueError(f"the API key that begins with {self.key[:8]!r} has no secret, or a blank one")
        key = partial(ApiKey, self.key, self.secret or "", public_key=self.public_key or "")
        if self.operator:
            return key(operator=self.operator)
        if self.grant is not UNSET:
            return key(self.grant.account, self.grant.trader)
        if self.account is UNSET:
            raise ValueError(f"the API key that begins with {self.key[:8]!r} has no account")
        return key(self.account)


class KeyFile:
    """The keys in the file at ``path``, which is read again when it has changed.  Without the file, there are none."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._keys: dict[str, ApiKey] = {}
        self._by_account: dict[int, list[ApiKey]] = {}
        #: How many accounts have each secret or public key.
        self._accounts: Counter[str] = Counter()
        self._version: tuple[int, ...] | None = None
        self._failure = ""

    def find(self, key: str) -> ApiKey | None:
        """The key with this name; a file that cannot be read leaves the keys as they were."""
        return self.by_name().get(key)

    def by_name(self) -> Mapping[str, ApiKey]:
        """All keys, as for :meth:`find`."""
        self._refresh()
        return self._keys

    def _refresh(self) -> None:
        try:
            self._read_if_changed()
        except (OSError, RefusedError) as error:
            if self._failure != str(error):
                logger.error("keys are not read again: %(why)s", {"why": error})  # noqa: TRY400 - no traceback
            self._failure = str(error)
        else:
            self._failure = ""

    def of_account(self, account: int) -> list[ApiKey]:
        """The keys that trade for an account, as for :meth:`find`."""
        self._refresh()
        return self._by_account.get(account, [])

    def is_shared(self, key: ApiKey) -> bool:
        """Whether another account has the same secret or public key, and so the same signatures."""
        return self._accounts[key.secret or key.public_key] > 1

    def _read_if_changed(self) -> None:
        try:
            found = os.stat(self.path)
        except FileNotFoundError:
            self._keys = {}
            self._by_account = {}
            self._version = None
            return
        version = (found.st_ctime_ns, found.st_size, found.st_ino, found.st_mode)
        if version != self._version:
            self._keys = {each.key: each for each in read_keys(self.path)}
            self._by_account = {}
            for each in self._keys.values():
                if not each.operator:
                    self._by_account.setdefault(each.account, []).append(each)
            signers = {(each.secret or each.public_key, each.account) for each in self._keys.values()}
            self._accounts = Counter(signer for signer, _ in signers)
            # Only now: after a failure that passes, a revoked key would stay valid until the next change.
            self._version = version


def accept_any_mode(path: Path) -> None:
    """Let this process read the key file of a venue whose file system has fixed modes.  The user has been warned."""
    _OF_ANY_MODE.add(path.resolve())


def is_private(status: os.stat_result) -> bool:
    """Whether the mode of a file keeps other users out, on a system that has modes."""
    if not system.HAS_FILE_MODES:
        return True
    # Kubernetes can hand a secret to a user other than root only through a group.
    return not status.st_mode & 0o077 or (status.st_uid, status.st_mode & 0o777) == (0, 0o440)


def read_keys(path: Path) -> list[ApiKey]:
    """All keys of a file, which may be missing.  RefusedError if others may read it, or if it has another form."""
    try:
        with path.open("rb") as file:
            if not is_private(os.fstat(file.fileno())) and path.resolve() not in _OF_ANY_MODE:
                raise RefusedError(
                    f"{path}: others may read the secrets; run chmod 600 {path}, "
                    "or if that changes nothing, move the file to a file system that keeps modes"
                )
            if os.fstat(file.fileno()).st_size > _MAX_BYTES:
                raise ValueError(f"it has more than {_MAX_BYTES // 2**20} MiB")
            text = decode_text(file.read())
        heads = msgspec.json.decode(text, type=prepared(list[_Head]))
        version = max((head.version for head in heads), default=1)
        if version > _VERSION:
            raise RefusedError(
                f"{path}: format version {version} is newer than {_VERSION}; use the program that wrote it"
            )
        return [each.api_key() for each in msgspec.json.decode(text, type=prepared(list[_Record]))]
    except FileNotFoundError:
        return []
    except (ValueError, msgspec.DecodeError) as error:
        raise RefusedError(f"{path}: this is not a file of keys: {error}") from None
    except RecursionError:
        raise RefusedError(f"{path}: this is not a file of keys: its values are nested too deeply") from None


def new_key(account: int = 0, trader: str = "", *, public_key: str = "", operator: str = "") -> ApiKey:
    """A key that is in no file yet, with a new secret unless it has a public key; see :class:`ApiKey`."""
    secret = "" if public_key else secrets.token_hex(32)
    return ApiKey(secrets.token_hex(32), secret, account, trader, public_key, operator)


def issue_key(path: Path, account: int = 0, trader: str = "", *, public_key: str = "", operator: str = "") -> ApiKey:
    """Add a :func:`new_key` to the file."""
    key = new_key(account, trader, public_key=public_key, operator=operator)
    put_key(path, key)
    return key


def put_key(path: Path, key: ApiKey) -> bool:
    """Add a key to the file, or replace the one of its name; whether that has changed the file."""
    check_key(key)
    with editing_keys(path) as keys:
        is_new = keys.get(key.key) != key
        keys[key.key] = key
    return is_new


def check_key(key: ApiKey) -> None:
    """Raise ValueError for a key with which no request could succeed."""
    if not _KEY.fullmatch(key.key):
        raise ValueError("key: an API key has 1 to 256 visible ASCII characters")
    if bool(key.secret) == bool(key.public_key):
        raise ValueError("key: it needs either a secret or a public key")
    if key.secret.isspace():
        raise ValueError("key: its secret is blank")
    if key.operator and (key.account or key.trader):
        raise ValueError(f"key: that of the operator {key.operator[:40]!r} can have neither an account nor a trader")
    if name := key.operator or key.trader:
        Identity(AccessRole.TRADER, name)  # the rule for the names of all clients


def remove_key(path: Path, name: str) -> ApiKey:
    """Revoke a key, and return it; RefusedError if it is not there."""
    with editing_keys(path) as keys:
        if name not in keys:
            # Not all of it: it may be a secret, given by mistake.
            raise RefusedError(f"{path.resolve()}: the API key that begins with {name[:8]!r} is not in this file")
        return keys.pop(name)


def revoked_keys(path: Path) -> list[str]:
    """The API keys that were removed from the key file at ``path``."""
    try:
        return beside(path, _REVOKED).read_text(encoding="utf-8").split()
    except FileNotFoundError:
        return []


def beside(path: Path, suffix: str) -> Path:
    """A file that belongs to the key file at ``path``.  Each writer of that drops what it does not know."""
    return Path(f"{path.resolve()}.{suffix}")


def locking(path: Path) -> AbstractContextManager[None]:
    """Be the only writer of the key file at ``path``, and of the files beside it."""
    # Each writer writes all that it has read, and would leave out the change of another one.
    return system.locked_directory(path.resolve().parent)


@contextmanager
def editing_keys(path: Path) -> Iterator[dict[str, ApiKey]]:
    """The keys of a file by their names, written once if the block changes them.  A removed key is revoked."""
    path = path.resolve()  # not to replace a link
    make_directory(path.parent, 0o777)
    with locking(path):
        before = {each.key: each for each in read_keys(path)}
        yield (keys := dict(before))
        # First: a venue file that names a key would bring back one that is only missing.
        if removed := [name for name in before if name not in keys]:
            revoked = "".join(f"{each}\n" for each in (*revoked_keys(path), *removed))
            replace_file(beside(path, _REVOKED), revoked.encode(), BESIDE_MODE)
        if keys != before:
            replace_file(path, msgspec.json.format(msgspec.json.encode([*map(_Record.of, keys.values())])) + b"\n")
