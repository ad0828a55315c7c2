"""``matchengine web``: the gateway for REST, WebSocket and browsers."""

import gc
from pathlib import Path
from typing import Annotated, Final, Literal

from cyclopts import Parameter

from matchengine.cli.exits import Exit, complain
from matchengine.cli.logs import LogForm, log_to_stderr
from matchengine.cli.loop import run, stop_at_eof
from matchengine.cli.options import (
    DEFAULT_ADDRESSES,
    DEFAULT_WEB_KEYS,
    Addresses,
    ProbesAndMetrics,
    Tls,
    WebKeys,
    whole,
)
from matchengine.gateways.web.server.keys import KeyFile, accept_any_mode, read_keys
from matchengine.gateways.web.server.limits import CLIENT_SHARE, DEFAULT_LIMITS, MAX_CONNECTIONS, WebLimits
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.replication.client.nodes.connecting import parse_addresses
from matchengine.replication.config import check_address, is_loopback
from matchengine.util.extras import needs_extra
from matchengine.venue.client.arguments import ranked_accounts

#: New objects between two collections.  With Python's 700, the requests in flight are visited again and again.  With
#: many more, the bodies of failed requests would take much memory until then.
_GC_THRESHOLD: Final = 5000


def web(
    *,
    address: Annotated[str, Parameter(name="--listen")] = "127.0.0.1:8080",
    addresses: Addresses = DEFAULT_ADDRESSES,
    keys: WebKeys = DEFAULT_WEB_KEYS,
    quote: str = "USD",
    ranking: str = "",
    ranking_asset: str = "",
    strict: str = "",
    tls: Tls = "",
    https: str = "",
    insecure: Annotated[bool, Parameter(negative="")] = False,
    max_client_weight: Annotated[int, whole(0, 1_000_000)] = DEFAULT_LIMITS.max_client_weight,
    max_requests: Annotated[int, whole(CLIENT_SHARE, 100_000)] = DEFAULT_LIMITS.max_requests,
    max_client_connections: Annotated[int, whole(1, MAX_CONNECTIONS)] = DEFAULT_LIMITS.max_client_connections,
    probes: ProbesAndMetrics = "",
    until_eof: Annotated[bool, Parameter(negative="")] = False,
    # Only for `up`, which has found that the file system has fixed modes, and has warned of it.
    keys_of_any_mode: Annotated[bool, Parameter(negative="", show=False)] = False,
    # Only for `up`, whose flows record there the marks that they take from files.
    mark_directory: Annotated[Path | None, Parameter(show=False)] = None,
    log: LogForm = "text",
    log_level: Literal["debug", "info", "warning", "error"] = "info",
) -> int:
    """Run a web gateway: Binance's spot and USD-M futures APIs by REST and WebSocket, and a trading page.

    Example: `matchengine web --addresses 127.0.0.1:50051,127.0.0.1:50052,127.0.0.1:50053`

    Any number of gateways can run at the same time, because their only state is the key file.
    See docs/guides/web-gateway.md.

    Parameters
    ----------
    address
        host:port to listen on.
    quote
        The quote asset to assume for an instrument whose symbol names none, such as `ACME`.
    ranking
        Publish a ranking with the names and profits of these accounts, such as `1-30` or `7,9,20-29`. Anyone can see
        it.
    ranking_asset
        The asset in which the ranking measures profit. The default is the quote asset of the first instrument.
    strict
        A venue file that sets `strict` in its `[venue]` table. The gateway then rejects what Binance would reject.
    https
        Directory with `tls.crt` and `tls.key`, for serving clients over HTTPS.
    insecure
        Allow a non-loopback address without `--https`. Logging in on the page then requires an HTTPS proxy.
    max_client_weight
        Rate limit for one account or IP address, in request weight per second; 0 for no limit. It is enforced per
        minute, as 60 times this value. An order has a weight of 1.
    max_requests
        Maximum number of requests in flight. All clients without a key together may use half of this limit, and any
        single client may use an eighth.
    max_client_connections
        Maximum number of connections from one IP address.
    until_eof
        Also stop when standard input is closed.
    log
        Format of the log on stderr: `text` or `json`.
    log_level
        Minimum level of the messages logged to stderr.

    """
    with needs_extra("web"):
        from matchengine.gateways.web.server.server import Settings  # noqa: PLC0415 - its packages are optional
        from matchengine.gateways.web.serving import certificate_in, listen, serve  # noqa: PLC0415 - as above
    check_address("listen", address)
    nodes = parse_addresses(addresses)
    if ranking_asset and not ranking:
        raise ValueError("--ranking-asset: give --ranking as well")
    ranked = ranked_accounts("--ranking", ranking) if ranking else []
    if not (https or insecure or is_loopback(address)):
        complain(f"{address} can be reached from other machines: give --https DIR, or --insecure behind an HTTPS proxy")
        return Exit.USAGE
    rules = _strict_rules(strict) if strict else None
    certificate = certificate_in(https) if https else None
    log_to_stderr(log_level, log)
    if keys_of_any_mode:
        accept_any_mode(keys)
    read_keys(keys)
    if until_eof:
        stop_at_eof()
    gc.set_threshold(_GC_THRESHOLD)
    limits = WebLimits(max_client_weight, max_requests, max_client_connections)

    async def listen_and_serve() -> None:
        # In the event loop, which takes SIGTERM: a supervisor may send it as soon as the port is open.
        settings = Settings(
            nodes, KeyFile(keys), tls, quote, limits, ranked, ranking_asset, rules, mark_directory=mark_directory
        )
        await serve(settings, listen(address), certificate, probes, https)

    run(listen_and_serve())
    return Exit.OK


def _strict_rules(path: str) -> StrictRules:
    from matchengine.up.venue_file.reading import read_venue  # noqa: PLC0415 - it loads the engine

    if rules := read_venue(path).up.strict:
        return rules
    raise ValueError(f"--strict {path}: the file is not strict; add strict = true to its table [venue]")
