"""The command of `--via` for an executor, which lives in the process that started lbsim.

    python _relay.py BATCHES REPLIES END

Saves standard input as the file BATCHES. Then prints what is appended to REPLIES, until END exists.
lbsim starts it once per stage, so it removes END and empties REPLIES at the end.
Files work on every system, and never block the process with the executor.
"""

import shutil
import sys
import time
from pathlib import Path

# How often REPLIES is read, in seconds.
_POLL_INTERVAL = 0.02


def relay(batches, replies, end):
    incomplete = batches.with_suffix(".tmp")
    incomplete.write_bytes(sys.stdin.buffer.read())
    incomplete.rename(batches)

    with replies.open("rb") as reader:
        has_ended = False
        while not has_ended:
            time.sleep(_POLL_INTERVAL)
            # Checking before the copy ensures that the last copy includes all replies.
            has_ended = end.exists()
            shutil.copyfileobj(reader, sys.stdout.buffer)
            sys.stdout.buffer.flush()

    replies.write_bytes(b"")
    end.unlink()


if __name__ == "__main__":
    relay(*map(Path, sys.argv[1:]))
