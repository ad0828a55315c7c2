"""The prices at which a recording trades when nobody else is in its book."""

from typing import Final

from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.readers.recordings.order_file import command_of
from matchengine.up.flows.recording import Recording
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.instrument_rules import pack_instrument
from matchengine.venue.typed_commands import pack_commands

_INSTRUMENT: Final = 1
_ACCOUNT: Final = 1


class RecordedPrices:
    """Plays ``recording`` on an exchange of its own, because users decide where it trades in the venue's book."""

    def __init__(self, recording: Recording, listed: pb.Instrument) -> None:
        self._recording = recording
        self._symbol = listed.symbol
        self._engine = MatchingEngine()
        self._engine.execute(pack_instrument(listed.symbol, listed.tick_size, listed.lot_size), 0)
        self._played = 0

    def price_after(self, commands: int) -> int:
        """The last price in ticks after this many commands, or else the first one to come; 0 if nothing ever trades."""
        engine = self._engine
        while self._played < len(self._recording.times_s):
            if self._played >= commands and engine.last_price(_INSTRUMENT):
                break
            command = command_of(self._recording.row(self._played), self._symbol, _ACCOUNT)
            engine.execute(pack_commands([command], engine.find_instrument), 0)
            self._played += 1
        return engine.last_price(_INSTRUMENT)
