"""Futures of asyncio for callbacks of the logic without IO."""

from __future__ import annotations

import asyncio
from typing import TypeVar

from matchengine.replication.contracts.backend import Failure, Settle

T = TypeVar("T")


def settler(future: asyncio.Future[T]) -> Settle[T]:
    """A callback that completes ``future``, unless it was cancelled."""

    def settle(result: T | Failure) -> None:
        if future.done():
            return
        if isinstance(result, Failure):
            future.set_exception(result.error)
        else:
            future.set_result(result)

    return settle
