"""What a test asserts about an account.  Numbers are Decimals, which compare equal to integers."""

from matchengine.bot_testing.embedded.records import (
    Balance,
    ConditionalOrder,
    Fill,
    FuturesFill,
    OpenOrder,
    Position,
    Wallet,
)

__all__ = ["Balance", "ConditionalOrder", "Fill", "FuturesFill", "OpenOrder", "Position", "Wallet"]
