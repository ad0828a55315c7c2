"""What the sender of a batch is told about the orders of others."""

from __future__ import annotations

from typing import Final, final

from librt.strings import read_i64_le
from librt.vecs import append, vec
from mypy_extensions import i64

from matchengine.exchange.kernel.codes import ANONYMOUS, COMMAND_SIZE, LOW_32, REPORT_SIZE, TERMS
from matchengine.exchange.kernel.instrument_rules import InstrumentRules


@final
class OwnReports:
    """Leaves out reports about other accounts than their command names: in anonymous instruments, or if not granted.

    ``batch`` has the command records from ``at`` to its end.  ``granted`` has the sender's accounts, as (first, last)
    in rising order; it is None for a sender that has all of them.
    """

    def __init__(self, batch: bytes, at: i64, rules: InstrumentRules, granted: list[tuple[int, int]] | None) -> None:
        self._rules: Final = rules
        self._granted: Final = granted
        #: The account of each command, by its position.
        self._accounts: vec[i64] = vec[i64]()
        end: i64 = len(batch)
        while at < end:
            # Positions of commands leave these records out.
            if read_i64_le(batch, at) & 0xFF != TERMS:
                self._accounts = append(self._accounts, (read_i64_le(batch, at + 8)) & LOW_32)
            at += COMMAND_SIZE

    def pick(self, chunk: bytes, at: i64) -> bytes:
        """Those of the packed reports from ``at`` on; ``chunk`` itself if these are all that it has."""
        parts: list[bytes] = []
        start = at
        end: i64 = len(chunk)
        is_whole = at == 0
        while at < end:
            if self._is_hidden(read_i64_le(chunk, at), read_i64_le(chunk, at + 8)):
                if start != at:
                    parts.append(chunk[start:at])
                start = at + REPORT_SIZE
                is_whole = False
            at += REPORT_SIZE
        if is_whole:
            return chunk
        parts.append(chunk[start:end])
        return b"".join(parts)

    def _is_hidden(self, head: i64, owner: i64) -> bool:
        position = (head >> 32) & LOW_32
        account = (owner >> 32) & LOW_32
        # A rejection may name any instrument, but it has the account of its command.
        if account == self._accounts[position]:
            return False
        return self._rules.get(owner & LOW_32, ANONYMOUS) != 0 or not self._is_granted(account)

    def _is_granted(self, account: i64) -> bool:
        ranges = self._granted
        if ranges is None:
            return True
        low: i64 = 0
        high: i64 = len(ranges)
        while low < high:
            middle = (low + high) >> 1
            first, last = ranges[middle]
            if account < first:
                high = middle
            elif account > last:
                low = middle + 1
            else:
                return True
        return False
