"""Fuzzing led by coverage: ``PYTHONPATH=tests/exchange:tests/support python tests/fuzz/deeper.py SECONDS [NAME...]``.

Each decoder has a process of its own.  Needs atheris; ``make fuzz`` installs it.  An input that breaks a decoder is
printed as hex: put it into ``found.py``.
"""

import logging
import multiprocessing
import os
import sys
import tempfile
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["matchengine"]):
    from decoders import DECODERS


def fuzz(name: str, seconds: str, log: int) -> None:
    """Never returns: libFuzzer ends the process, with 0 unless an input broke the decoder."""
    os.dup2(log, sys.stderr.fileno())
    decoder = DECODERS[name]

    def once(data: bytes) -> None:
        try:
            decoder.check(data)
        except Exception:
            print(f"{name}: {data.hex()}", flush=True)
            raise

    def mutate(data: bytes, largest: int, seed: int) -> bytes:
        changed = atheris.Mutate(data, largest)
        return decoder.repair(changed)[:largest] if seed % 3 else changed

    with tempfile.TemporaryDirectory() as corpus:
        for number, seed in enumerate(decoder.seeds):
            (Path(corpus) / str(number)).write_bytes(seed)
        limits = [f"-max_total_time={seconds}", "-max_len=4096", "-rss_limit_mb=2048", "-timeout=20", "-verbosity=1"]
        atheris.Setup([sys.argv[0], *limits, corpus], once, custom_mutator=mutate)
        atheris.Fuzz()


def main() -> int:
    """Fuzz all decoders one after the other."""
    logging.getLogger("matchengine").setLevel(logging.ERROR)
    seconds, *names = sys.argv[1:]
    failed = []
    for name in names or DECODERS:
        with tempfile.TemporaryFile("w+", errors="replace") as log:
            # A fork, because instrumenting the modules again would take longer than a short run.
            process = multiprocessing.get_context("fork").Process(target=fuzz, args=(name, seconds, log.fileno()))
            process.start()
            process.join()
            log.seek(0)
            printed = log.read()
        runs = [line for line in printed.splitlines() if line.startswith(("Done ", "DONE"))] or ["no result"]
        print(f"{name}: {printed[-2000:] if process.exitcode else runs[-1]}", flush=True)
        failed += [name] * bool(process.exitcode)
    return len(failed)


if __name__ == "__main__":
    sys.exit(main())
