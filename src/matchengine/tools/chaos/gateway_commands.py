"""The command lines of a run's gateways, which follow the deployment guide."""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from matchengine.tools.chaos.certificates import Certificates
from matchengine.tools.chaos.gateway_clients import COMP_ID, FIX_PORT, WEB_PORT

#: All web gateways share this file in the run's directory.
KEY_FILE: Final = "web-keys.json"

#: All clients have one address, and bots read deep books.  With 0, the gateway would not even count.
_CLIENT_WEIGHT: Final = 1_000_000


def fix_command(name: str, host: str, certificates: Certificates) -> list[str]:
    """A FIX gateway, still without sessions.  It is an administrator, and acts for the traders who log on."""
    tls = certificates.admin(name, [host])
    # Without certificates, the network is one of this run alone.
    security = ["--tls", tls, "--client-tls", tls] if tls else ["--tls", "", "--insecure"]
    return ["fix", "--listen", f"{host}:{FIX_PORT}", "--comp-id", COMP_ID, *security]


def web_command(
    name: str, host: str, certificates: Certificates, accounts: Iterable[int], directory: Path
) -> list[str]:
    """A web gateway, which is a trader with these ``accounts``.  It serves plain HTTP, as behind a proxy."""
    words = ["web", "--listen", f"{host}:{WEB_PORT}", "--insecure", "--tls", certificates.trader(name, accounts)]
    return [*words, "--keys", str(directory / KEY_FILE), "--max-client-weight", str(_CLIENT_WEIGHT)]
