"""The files with secrets in the directory of a venue, whose modes the venue sets itself."""

from contextlib import suppress
from pathlib import Path

from matchengine.gateways.web.server.keys import accept_any_mode, is_private
from matchengine.up.directory import OWN_LOCK
from matchengine.up.key_tables import OPERATORS_TABLE, TRADERS_TABLE
from matchengine.up.venue_file.model import UpSettings


def protect_secrets(settings: UpSettings) -> bool:
    """Let only their owner read the files, as after a zip archive; returns whether that holds.

    If the file system has fixed modes, this process accepts the key file as it is.
    """
    directory = settings.directory
    paths = (
        # It has no secret, but shows at the first start what will become of the files that do not exist yet.
        directory / OWN_LOCK,
        settings.keys,
        directory / TRADERS_TABLE,
        directory / OPERATORS_TABLE,
        UpSettings.own_certificate(directory).parent,  # the directory with the private keys for HTTPS
    )
    exposed = [path for path in paths if path.exists() and not _make_private(path)]
    if exposed:
        accept_any_mode(settings.keys)
    return not exposed


def _make_private(path: Path) -> bool:
    if not is_private(path.stat()):
        # Some file systems with fixed modes ignore the call, and others refuse it.
        with suppress(OSError):
            path.chmod(0o700 if path.is_dir() else 0o600)
    return is_private(path.stat())
