"""Ctrl-C at any moment leaves a lock free."""

import threading
from collections.abc import Callable
from functools import partial
from itertools import count

import pytest

from interrupts import is_interrupted
from matchengine.util.locks import Lock, RLock, SafeLock


def hold(lock: SafeLock) -> None:
    with lock:
        threading.get_ident()


def is_free(lock: SafeLock) -> bool:
    """Asks another thread, because the holder of a reentrant lock gets it again."""
    thread = threading.Thread(target=hold, args=[lock], daemon=True)
    thread.start()
    thread.join(10)
    return not thread.is_alive()


@pytest.mark.parametrize(("kind", "use"), [(Lock, hold), (RLock, hold), (Lock, lambda lock: lock.wait_until_free(1))])
def test_ctrl_c_leaves_a_lock_free(kind: type[Lock | RLock], use: Callable[[SafeLock], None]) -> None:
    lock = kind()
    for moment in count():
        if not is_interrupted(partial(use, lock), moment):
            break
        assert is_free(lock)
    assert moment > 2


def test_a_wait_ends_at_its_timeout_and_leaves_the_lock_with_its_holder() -> None:
    lock = Lock()
    with lock:
        lock.wait_until_free(0)
    assert is_free(lock)


def test_a_reentrant_lock_lets_its_holder_in() -> None:
    lock = RLock()
    with lock:
        hold(lock)
    assert is_free(lock)
