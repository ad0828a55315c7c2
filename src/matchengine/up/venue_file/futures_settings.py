"""The commands that give an account the hedge mode, the leverage and the margin type of its venue file."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from matchengine.errors import RefusedError
from matchengine.up.venue_file.model import AccountEntry
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import futures_pb2
from matchengine.venue.client.exchange import ExchangeClient


class SettingChange(NamedTuple):
    """One command, and what a plan calls it."""

    text: str
    command: pb.Command

    async def make(self, client: ExchangeClient) -> None:
        """Send the command; raises RefusedError if the exchange refuses it."""
        for report in await client.send([self.command]):
            if report.reason not in ("", "SETTING_UNCHANGED"):  # another run was quicker
                raise RefusedError(f"{report.reason}: {report.text}" if report.text else report.reason)


def setting_changes(
    account: AccountEntry, symbols: Sequence[str], wallet: futures_pb2.WalletResponse
) -> Iterator[SettingChange]:
    """What differs in a wallet.  It has no settings for those ``symbols`` that are yet to be listed."""
    wanted = account.settings
    if wanted.hedge_mode not in (None, wallet.hedge_mode):
        mode = pb.SetPositionMode(hedge_mode=wanted.hedge_mode)
        command = pb.Command(account=account.number, set_position_mode=mode)
        yield SettingChange(f"hedge_mode {str(wanted.hedge_mode).lower()}", command)
    settings = {each.symbol: each for each in wallet.settings}
    for symbol in symbols:
        present = settings.get(symbol, futures_pb2.ContractSettings())
        if wanted.leverage not in (None, present.leverage):
            leverage = pb.SetLeverage(leverage=wanted.leverage)
            command = pb.Command(account=account.number, symbol=symbol, set_leverage=leverage)
            yield SettingChange(f"in {symbol}, leverage {wanted.leverage}", command)
        if wanted.margin_type not in (None, "isolated" if present.isolated else "cross"):
            margin_type = pb.SetMarginType(isolated=wanted.margin_type == "isolated")
            command = pb.Command(account=account.number, symbol=symbol, set_margin_type=margin_type)
            yield SettingChange(f"in {symbol}, margin_type {wanted.margin_type}", command)
