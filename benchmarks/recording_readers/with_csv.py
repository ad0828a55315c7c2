"""Prints as JSON the CPU seconds of a loop over the rows of some files: with_csv.py FILE..."""

import csv
import json
import sys
import time
from collections import deque
from pathlib import Path

if __name__ == "__main__":
    began_s = time.process_time()
    for path in sys.argv[1:]:
        with Path(path).open(newline="") as file:
            deque(csv.reader(file), maxlen=0)
    print(json.dumps({"cpu_s": time.process_time() - began_s}))
