"""What the owner has opened with ``--allow``, and the addresses at which the bot has found those hosts."""

from __future__ import annotations

from socket import AF_INET, getaddrinfo

from .destinations import destination, host_of, is_allowed, is_local, plain_name
from .settings import BotSettings


class AllowedHosts:
    """A library looks a name up, and then connects to an address.  The guard and the fence must recognize both."""

    def __init__(self, settings: BotSettings) -> None:
        self._settings = settings
        self._hosts = set(map(host_of, settings.allowed))
        #: The allowed host of each address.
        self._addresses: dict[str, str] = {}

    def __contains__(self, host: str) -> bool:
        """Whether this is another computer with an open port."""
        return not is_local(host) and (plain_name(host) in self._hosts or host in self._addresses)

    def opens(self, host: str, port: int | str) -> bool:
        """Whether the bot may connect there."""
        return is_allowed(self._settings.allowed, self._addresses.get(host, host), port)

    def name(self, host: str, port: int) -> str:
        """This destination as ``--allow`` takes it."""
        return destination(self._addresses.get(host, host), port)

    def look_up(self, host: str) -> str:
        """One address of an allowed host, which is open from now on.  It is IPv4, if the host has that."""
        if host in self._addresses:
            return host
        found = [(family, str(address[0])) for family, *_, address in getaddrinfo(host, None)]
        address = next((each for family, each in found if family == AF_INET), found[0][1])
        if address not in self._addresses:
            with open(self._settings.addresses_file, "a", encoding="utf-8") as file:
                file.write(f"{address} {plain_name(host)}\n")
            self._addresses[address] = plain_name(host)
        return address
