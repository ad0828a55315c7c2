"""Lets the clients of ccxt, python-binance and Binance's SDK trade at the venue, whatever their settings.

They refuse to send a request without a usable key, so they get a made-up one, which the venue takes for the bot's
account.  An address that is not Binance's, such as that of a relay or of another venue, is replaced by one that is.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Sequence
from typing import Any, Final
from urllib.parse import urlsplit

from .destinations import is_binance
from .hooks import Original, after_import, before_call, wrap

_MADE_UP: Final = "madeup"
#: The keys of ccxt's ``urls`` that a client uses now, or after its bot has switched to the testnet or the demo.
_NETWORKS: Final = ("api", "test", "demo")


class UsualClients:
    """Changes each library when the bot imports it.  A client with one of the ``kept_keys`` stays as it is."""

    def __init__(self, kept_keys: Sequence[str]) -> None:
        self._kept_keys = kept_keys

    def install(self) -> None:
        """Watch for the libraries, for the rest of the process."""
        # The classes for futures and of ccxt.pro derive from these two.
        after_import("ccxt.binance", self._change_ccxt)
        after_import("ccxt.async_support.binance", self._change_ccxt)
        after_import("binance", self._change_python_binance)
        after_import("binance_common.configuration", self._change_sdk)

    def _change_ccxt(self, module: Any) -> None:
        def create(constructor: Original, client: Any, *arguments: Any, **options: Any) -> None:
            constructor(client, *arguments, **options)
            self._set_ccxt_key(client)
            client.urls.update({name: _at_binance(client.urls[name]) for name in _NETWORKS if name in client.urls})
            # ccxt refuses to sign for the testnet of futures, which Binance has closed.  Here it leads to the venue.
            client.options["disableFuturesSandboxWarning"] = True

        wrap(module.binance, "__init__", create)
        # A bot may assign its key later.  ccxt calls this method before it signs.
        before_call(module.binance, "check_required_credentials", self._set_ccxt_key)

    def _set_ccxt_key(self, client: Any, *_: object, **__: object) -> None:
        if client.apiKey not in self._kept_keys:
            client.apiKey = _MADE_UP
            client.secret = _MADE_UP

    def _change_python_binance(self, module: Any) -> None:
        # Other libraries, and files of bots, are named "binance" too.
        if hasattr(module, "BinanceSocketManager"):
            wrap(module.client.BaseClient, "__init__", self._create_with_key)

    def _change_sdk(self, module: Any) -> None:
        wrap(module.ConfigurationRestAPI, "__init__", self._create_with_key)
        wrap(module.ConfigurationWebSocketAPI, "__init__", self._create_with_key)
        for kind in (
            module.ConfigurationRestAPI,
            module.ConfigurationWebSocketAPI,
            module.ConfigurationWebSocketStreams,
        ):
            wrap(kind, "__init__", _create_for_binance)

    def _create_with_key(self, constructor: Original, *arguments: Any, **options: Any) -> None:
        """The key changes before the constructor runs, because that copies it into headers."""
        call = _signature_of(constructor).bind(*arguments, **options)
        if call.arguments.get("api_key") not in self._kept_keys:
            call.arguments.update(api_key=_MADE_UP, api_secret=_MADE_UP)
            call.arguments.pop("private_key", None)
        constructor(*call.args, **call.kwargs)


def _signature_of(function: Original) -> inspect.Signature:
    """From Python 3.14 on this evaluates annotations, which may name what only a type checker imports."""
    options: dict[str, Any] = {}
    if sys.version_info >= (3, 14):
        from annotationlib import Format  # noqa: PLC0415 - an older Python lacks it

        options["annotation_format"] = Format.FORWARDREF
    return inspect.signature(function, **options)


def _create_for_binance(constructor: Original, configuration: Any, *arguments: Any, **options: Any) -> None:
    constructor(configuration, *arguments, **options)
    for name in vars(configuration).keys() & {"base_path", "stream_url"}:
        setattr(configuration, name, _at_binance(getattr(configuration, name)))


def _at_binance(address: Any) -> Any:
    """The same path at a host of Binance.  ccxt also has nested tables of addresses."""
    if isinstance(address, dict):
        return {name: _at_binance(each) for name, each in address.items()}
    if not isinstance(address, str):
        return address
    parts = urlsplit(address)
    if not parts.hostname or is_binance(parts.hostname):
        return address
    # ccxt recognizes an error of futures by the host.
    host = "fapi.binance.com" if parts.path.startswith("/fapi") else "api.binance.com"
    return f"{'https' if parts.scheme.startswith('http') else 'wss'}://{host}{parts.path}"
