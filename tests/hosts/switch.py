"""Carries Ethernet frames between the sites, and delays them, because some kernels lack netem.

    python switch.py TAP...

A frame goes to the tap whose index is the fifth byte of its destination.  Each line on stdin sets
the one-way delay in seconds, and is echoed when it applies.  The switch exits when stdin closes.
"""

import contextlib
import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

TUNSETIFF = 0x400454CA
TAP_WITHOUT_HEADER = 0x1002
MAX_FRAME_BYTES = 2048
HOST_MAC_PREFIX = bytes([2, 0, 0, 0])


def create_tap(name: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_WITHOUT_HEADER))
    return tap


def waiting_frames(tap: int) -> list[bytes]:
    frames = []
    with contextlib.suppress(BlockingIOError):
        while len(frames) < 64:
            frames.append(os.read(tap, MAX_FRAME_BYTES))
    return frames


def main() -> None:
    os.nice(-10)  # busy machines must not lengthen the delay
    taps = [create_tap(name) for name in sys.argv[1:]]
    queue: deque[tuple[float, int, bytes]] = deque()
    delay = 0.0
    while True:
        timeout = max(0.0, queue[0][0] - time.monotonic()) if queue else None
        for source in select.select([sys.stdin, *taps], [], [], timeout)[0]:
            if source is sys.stdin:
                if not (line := sys.stdin.readline()):
                    return
                delay = float(line)
                print(delay, flush=True)
                continue
            due = time.monotonic() + delay
            for frame in waiting_frames(source):
                if frame.startswith(HOST_MAC_PREFIX) and taps[frame[4]] != source:
                    queue.append((due, taps[frame[4]], frame))
        while queue and queue[0][0] <= time.monotonic():
            _, tap, frame = queue.popleft()
            os.write(tap, frame)


if __name__ == "__main__":
    main()
