"""What a client checks before it sends a batch."""

from collections.abc import Sequence
from typing import Final

from matchengine.errors import RefusedError
from matchengine.exchange.codec import BATCH_HEADER_BYTES, COMMAND_BYTES, batch_header, command_types
from matchengine.exchange.layout import MAX_BATCH_BYTES, MAX_COMMANDS
from matchengine.exchange.types import CommandType
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.order_wire import Batch, TimedBatch
from matchengine.venue.client.windows import MAX_RECV_WINDOW_S

#: A command with decimal strings.  The exchange accepts none that is half as large, and a message has room for
#: MAX_COMMANDS of this size: gRPC refuses a larger message with all its commands, also those of other callers.
MAX_TYPED_BYTES: Final = 2048


def check_recv_window(recv_window_s: float, *, order_entry: bool) -> None:
    """Raise ValueError for a window that a client cannot have."""
    if not 0 < recv_window_s <= MAX_RECV_WINDOW_S:
        raise ValueError(f"recv_window_s: {recv_window_s} is not above 0 and at most {MAX_RECV_WINDOW_S}")
    if order_entry:
        raise ValueError(f"recv_window_s: {recv_window_s} cannot be combined with order_entry, which has no deadlines")


def has_orders(batch: bytes | Sequence[pb.Command]) -> bool:
    """Whether a batch has a new order or an amendment.  Nothing else can trade, so nothing else has a window."""
    if not isinstance(batch, bytes):
        for command in batch:  # noqa: SIM110 - a generator for each order would take twice as long
            if command.HasField("new_order") or command.HasField("replace"):
                return True
        return False
    if len(batch) < BATCH_HEADER_BYTES:
        return False
    end = BATCH_HEADER_BYTES + batch_header(batch).count * COMMAND_BYTES
    types = command_types(batch[BATCH_HEADER_BYTES:end])
    return CommandType.NEW in types or CommandType.REPLACE in types


def check_batch(command: Batch) -> None:
    """Check before assigning a sequence: a command that cannot be sent would block all later ones."""
    batch = command.batch if isinstance(command, TimedBatch) else command
    if isinstance(batch, bytes):
        if len(batch) > MAX_BATCH_BYTES:
            raise RefusedError(f"packed: {len(batch)} bytes are above {MAX_BATCH_BYTES}; split the batch")
    elif not isinstance(batch, pb.SubmitRequest):  # a gateway has checked the commands of its requests
        if not 1 <= len(batch) <= MAX_COMMANDS:
            raise RefusedError(f"commands: the count {len(batch)} is not from 1 to {MAX_COMMANDS}; split the batch")
        check_commands(batch)


def check_commands(commands: Sequence[object]) -> None:
    """Raise TypeError for anything but commands, and RefusedError for an oversized one."""
    for position, each in enumerate(commands):
        if not isinstance(each, pb.Command):
            kinds = f"{type(commands).__name__} of {type(each).__name__}"
            raise TypeError(f"batch: expected bytes or commands, got {kinds}")
        if each.ByteSize() > MAX_TYPED_BYTES:
            raise RefusedError(
                f"commands: command {position} has {each.ByteSize()} bytes, above the limit of {MAX_TYPED_BYTES}"
            )
