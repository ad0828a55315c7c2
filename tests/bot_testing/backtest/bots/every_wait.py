"""Waits in each way that the clock follows, and fails unless the wait takes the right time.

It needs no library.  Its arguments name waits to leave out.
"""

import _thread
import asyncio
import contextlib
import datetime as dt
import logging
import multiprocessing
import multiprocessing.dummy
import os
import queue
import sched
import select
import selectors
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor

WAITS = []
#: Works for a moment of real time, and often reads the clock.
WORK = "sum(range(5 * 10**6)) + len([__import__('time').time() for _ in range(20_000)])"


def takes(seconds):
    return lambda wait: WAITS.append((wait, seconds))


def later(seconds, action, *arguments):
    timer = threading.Timer(seconds, action, arguments)
    timer.start()
    return timer


@takes(7)
def sleep_that_a_class_keeps():
    type("Bot", (), {"sleep": time.sleep})().sleep(7)


@takes(3)
def event_with_a_timeout():
    assert not threading.Event().wait(3)


@takes(5)
def event_that_a_timer_sets():
    event = threading.Event()
    later(5, event.set)
    assert event.wait(600)


@takes(4 + 2)
def locks_and_semaphores():
    lock = threading.Lock()
    lock.acquire()
    later(4, lock.release)
    with lock:
        assert not threading.Semaphore(0).acquire(timeout=2)


@takes(3)
def reentrant_lock_that_its_owner_always_takes_again():
    lock, is_done = threading.RLock(), threading.Event()

    def hold():
        while not is_done.is_set():
            with lock:
                time.sleep(3)

    threading.Thread(target=hold).start()
    with lock:
        is_done.set()


@takes(6)
def handler_of_a_log_that_sleeps():
    handler = logging.Handler()
    handler.emit = lambda _: time.sleep(3)
    threading.Thread(target=handler.handle, args=[logging.makeLogRecord({})]).start()
    handler.handle(logging.makeLogRecord({}))


@takes(8)
def barrier():
    meeting = threading.Barrier(2)
    later(8, meeting.wait)
    meeting.wait()


@takes(2 * (1 + 9))
def queues():
    for line in (queue.Queue(), queue.SimpleQueue()):
        later(10, line.put, "word")
        with contextlib.suppress(queue.Empty):
            line.get(timeout=1)
        assert line.get() == "word"


@takes(20)
def join():
    thread = later(20, int)
    thread.join(5)
    assert thread.is_alive()
    thread.join()
    assert not thread.is_alive()


@takes(2)
def thread_of_the_old_kind():
    event = threading.Event()
    _thread.start_new_thread(lambda: (time.sleep(2), event.set()), ())
    event.wait()


@takes(30 + 30)
def pools_of_threads():
    with ThreadPoolExecutor(3) as pool, multiprocessing.dummy.Pool(3) as other:
        list(pool.map(time.sleep, [10, 30, 20]))
        other.map(time.sleep, [10, 30, 20], 1)


@takes(11)
def scheduler():
    schedule = sched.scheduler()
    schedule.enter(11, 1, int)
    schedule.run()


@takes(600)
def event_loop_with_a_thread():
    async def main():
        await asyncio.wait_for(asyncio.to_thread(sum, range(5 * 10**6)), 1)
        await asyncio.gather(asyncio.sleep(600), asyncio.to_thread(time.sleep, 60))

    asyncio.run(main())


@takes(1 + 2 + 3 + 4)
def sockets():
    one, other = socket.socketpair()
    with one, other, selectors.DefaultSelector() as selector:
        later(10, other.send, b"x")
        assert select.select([one], [], [], 1) == ([], [], [])
        selector.register(one, selectors.EVENT_READ)
        assert selector.select(2) == []
        one.settimeout(3)
        with contextlib.suppress(socket.timeout):
            one.recv(1)
        one.settimeout(None)
        assert one.recv(1) == b"x"


@takes(5)
def thread_that_reads_a_pipe():
    source, sink = os.pipe()
    later(5, os.write, sink, b"x")
    with ThreadPoolExecutor(1) as pool:
        if hasattr(os, "readinto"):
            assert pool.submit(os.readinto, source, bytearray(1)).result() == 1
        else:
            assert pool.submit(os.read, source, 1).result() == b"x"


@takes(12)
def own_server():
    def serve():
        with server.accept()[0] as connection:
            time.sleep(12)
            connection.send(b"x")

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve).start()
        with socket.create_connection(server.getsockname()) as client:
            assert client.recv(1) == b"x"


@takes(3 + 2 + 1 + 1)
def polling_the_clock():
    due = time.time() + 3
    while time.time() < due:
        pass
    due = dt.datetime.now(dt.timezone.utc) + dt.timedelta(seconds=2)
    while dt.datetime.now(due.tzinfo) < due:
        pass
    timer = later(0.9, int)
    while timer.is_alive():
        time.sleep(0)
    time.sleep(1)


@takes(2 * (3 + 1) + 10 + 4)
def alarms():
    def give_up(*_):
        time.sleep(1)
        raise TimeoutError

    signal.signal(signal.SIGALRM, give_up)
    for wait in (lambda: time.sleep(60), threading.Event().wait):
        assert (signal.alarm(9), signal.alarm(3)) == (0, 9)
        with contextlib.suppress(TimeoutError):
            wait()
    rings = []
    signal.signal(signal.SIGALRM, lambda *_: rings.append(1))
    signal.setitimer(signal.ITIMER_REAL, 4, 5)
    time.sleep(10)
    assert len(rings) == 2
    signal.pause()
    assert signal.setitimer(signal.ITIMER_REAL, 0)[1] == 5


@takes(0)
def child_that_is_awaited():
    timer = later(1, int)
    assert subprocess.run([sys.executable, "-c", WORK], capture_output=True, timeout=5, check=True).stdout == b""
    timer.cancel()


@takes(1)
def child_that_is_polled():
    child = subprocess.Popen([sys.executable, "-c", WORK])
    while child.poll() is None:
        time.sleep(1)


@takes(60)
def pools_of_processes_that_stay():
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(1, context) as pool, context.Pool(1) as other:
        assert pool.submit(eval, WORK).result(timeout=5)
        assert other.apply_async(eval, [WORK]).get(timeout=5)
        assert pool.submit(time.time).result(timeout=5) == time.time()
        time.sleep(60)
        assert other.apply_async(time.time).get(timeout=5) == time.time()


@takes(0)
def lock_that_the_clock_does_not_know():
    """Its owner gets the turn after a moment of real time."""
    lock = _thread.allocate_lock()
    lock.acquire()
    may_release = threading.Event()
    threading.Thread(target=lambda: (may_release.wait(), lock.release())).start()
    may_release.set()
    lock.acquire()


def main():
    chosen = [each for each in WAITS if each[0].__name__ not in sys.argv]
    for wait, seconds in chosen:
        print(wait.__name__)
        time.sleep(1.999 - time.time() % 1)  # to a full second, where polling leads too
        began = time.time()
        wait()
        late_ms = round((time.time() - began - seconds) * 1000)
        assert late_ms in (range(1, 10) if seconds else [0]), (wait.__name__, late_ms)
    print(len(chosen), "waits took their time")


if __name__ == "__main__":
    main()
