"""Gives a made-up key to the clients of the usual libraries, which refuse to send a request without a usable one.

The venue takes that key for the bot's account.  So a bot runs although its owner has taken its real keys away.
"""

from __future__ import annotations

import inspect
from collections.abc import Sequence
from typing import Any, Final

from .hooks import Original, after_import, before_call, wrap

_MADE_UP: Final = "madeup"


class ClientKeys:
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

    def _create_with_key(self, constructor: Original, *arguments: Any, **options: Any) -> None:
        """The key changes before the constructor runs, because that copies it into headers."""
        call = inspect.signature(constructor).bind(*arguments, **options)
        if call.arguments.get("api_key") not in self._kept_keys:
            call.arguments.update(api_key=_MADE_UP, api_secret=_MADE_UP)
            call.arguments.pop("private_key", None)
        constructor(*call.args, **call.kwargs)
