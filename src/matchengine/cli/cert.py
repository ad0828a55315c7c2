"""``matchengine cert``: certificates for nodes and clients."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, Literal

import msgspec
from cyclopts import App, Parameter
from rich.table import Table

from matchengine.cli.exits import Exit
from matchengine.cli.options import Flag, Json, Tls, whole
from matchengine.cli.show import console
from matchengine.errors import RefusedError
from matchengine.replication.auth.directory import CERTIFICATE, TlsDirectory, day, issued_directories, read_credentials
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.auth.probe import probe
from matchengine.replication.config import check_address
from matchengine.util.extras import needs_extra
from matchengine.util.printable import json_line

if TYPE_CHECKING:
    from types import ModuleType

_DIRECTORY: Final = Path("certs")

Directory = Annotated[Path, Parameter(name="--dir", help="Directory of the certificate authority.")]
Days = Annotated[int, whole(1, 36500), Parameter(help="Days for which the certificate is valid.")]

app = App(name="cert", help="Create and check the certificates for `--tls`.", result_action="return_value")


def _authority() -> ModuleType:
    with needs_extra("tls"):
        from matchengine.replication.auth import authority  # noqa: PLC0415 - optional
    return authority


@app.command
def ca(*, renew: Flag = False, retire: Flag = False, dir: Directory = _DIRECTORY, days: Days = 3650) -> int:  # noqa: A002
    """Create the certificate authority that signs all certificates of a cluster.

    Example: `matchengine cert ca`

    Anyone who has the authority's key, `certs/ca.key`, can impersonate any node or client.

    Parameters
    ----------
    renew
        Replace the authority with a new one. Certificates signed by the previous authority stay valid until you run
        `--retire`.
    retire
        Stop trusting previous authorities.

    """
    if renew and retire:
        raise ValueError(
            "cert ca: --renew and --retire are two steps; docs/guides/security.md has what comes between them"
        )
    if retire:
        print(f"{_authority().Authority(dir).retire()} earlier authorities are no longer trusted")
        return Exit.OK
    found = _authority().found_authority(dir, days, renew=renew)
    ends = found.current.not_valid_after_utc.date()
    print(f"{dir} has an authority until {ends}; keep {dir / 'ca.key'} secret, and off the nodes")
    return Exit.OK


@app.command
def node(id: str, /, *hosts: str, dir: Directory = _DIRECTORY, days: Days = 365) -> int:  # noqa: A002
    """Create or renew the certificate of a node.

    Example: `matchengine cert node nodeA`

    Parameters
    ----------
    id
        The node's id.
    hosts
        Host names and IP addresses to put in the certificate, for programs that verify them. matchengine itself does
        not verify them.

    """
    return _issue(Identity(AccessRole.NODE, id), hosts, dir, days)


@app.command
def client(
    name: str,
    /,
    *hosts: str,
    role: Literal["viewer", "trader", "funder", "admin", "guest"],
    dir: Directory = _DIRECTORY,  # noqa: A002
    days: Days = 365,
) -> int:
    """Create or renew the certificate of a client.

    Example: `matchengine cert client alice --role trader`

    Parameters
    ----------
    name
        The client's name.
    hosts
        Host names and IP addresses to put in the certificate. Only a gateway needs them, for the addresses at which it
        listens.
    role
        What the client may do: `viewer` reads market data, `trader` also trades, `funder` moves money and busts trades,
        and `admin` does all of that and also changes instruments and members. A `guest` calls only those services of
        your own program that admit guests.

    """
    return _issue(Identity(AccessRole[role.upper()], name), hosts, dir, days)


def _issue(identity: Identity, hosts: tuple[str, ...], directory: Path, days: int) -> int:
    made = _authority().Authority(directory).issue(identity, hosts, days)
    print(
        f"{made} has the certificate of {identity} until {day(read_credentials(made).ends_at)}; use it by --tls {made}"
    )
    return Exit.OK


class _Shown(msgspec.Struct):
    """A certificate, or what is wrong with it."""

    directory: str = msgspec.field(name="folder")  # the released key of the JSON
    role: str = ""
    name: str = ""
    ends: str = ""
    hosts: tuple[str, ...] = ()
    problem: str = ""


@app.command
def show(directory: Path = _DIRECTORY, /, *, json: Json = False) -> int:
    """Show the certificate in a directory, or all certificates in the directory of an authority.

    Example: `matchengine cert show certs/nodeA`

    With `--json`, the command prints one object per line. The exit code is 1 if any certificate is unusable.

    Parameters
    ----------
    directory
        The directory of one certificate, or of a certificate authority.

    """
    directories = [directory] if (directory / CERTIFICATE).exists() else issued_directories(directory)
    if not directories:
        raise RefusedError(f"{directory} has no certificate")
    found = [_inspect(each) for each in directories]
    if json:
        for each in found:
            print(json_line(each))
    else:
        table = Table("directory", "role", "name", "ends", "problem")
        for each in found:
            table.add_row(each.directory, each.role, each.name, each.ends, each.problem)
        console().print(table)
    return Exit.FAILED if any(each.problem for each in found) else Exit.OK


def _inspect(directory: Path) -> _Shown:
    try:
        found = read_credentials(directory)
    except ValueError as error:
        return _Shown(str(directory), problem=str(error))
    role, name = found.identity.role.name.lower(), found.identity.name
    return _Shown(str(directory), role, name, day(found.ends_at), found.hosts)


@app.command
def check(address: str, /, *, tls: Tls = "") -> int:
    """Test the TLS connection to a node, and explain any failure.

    Example: `matchengine cert check 10.0.0.1:50051 --tls certs/alice`

    The exit code is 3 if the node cannot be reached with this certificate.

    Parameters
    ----------
    address
        host:port of the node.

    """
    check_address("address", address)
    if not tls:
        raise ValueError("tls: there is no certificate to show; give its directory (option --tls)")
    own = TlsDirectory(tls).current.identity
    found, version = probe(address, tls)
    print(f"{found} at {address} accepts {own}, over {version}")
    return Exit.OK
