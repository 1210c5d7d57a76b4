"""Relays IP packets between TUN devices with a rate, a delay and stalls, for bench_network.sh.

Unlike netem, TUN is available in most containers. Member N has the device peerN, and an address
that ends in N. Each line on stdin replaces the shape of all links:

    MBIT RTT_MS STALL_MS MEMBER all|one

Only the links of MEMBER stall. With `one`, the other links are not shaped at all. An empty line
removes the shape. The response is the number of bytes carried to MEMBER under the previous shape.
"""

import asyncio
import errno
import fcntl
import os
import struct
import sys
import time
from dataclasses import dataclass, field

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
FIRST_STALL_SECONDS, STALL_PERIOD_SECONDS = 6, 15
MIN_QUEUE_SECONDS = 0.1


@dataclass
class Shape:
    """The links' settings and queues. Times are in seconds."""

    bytes_per_second: float
    round_trip: float
    stall: float
    member: int
    shapes_all: bool
    start: float = field(default_factory=time.monotonic)
    busy_until: dict[tuple[int, int], float] = field(default_factory=dict)
    bytes_to_member: int = 0

    def transmit(self, link: tuple[int, int], size: int) -> float | None:
        """Returns when a packet arrives, or None if it is dropped."""
        now = time.monotonic()
        if self.member in link:
            phase = (now - self.start - FIRST_STALL_SECONDS) % STALL_PERIOD_SECONDS
            if phase < self.stall:
                return None
        elif not self.shapes_all:
            return now
        backlog = max(self.busy_until.get(link, now) - now, 0)
        # A router's buffer is usually sized for one round trip.
        if backlog > max(self.round_trip, MIN_QUEUE_SECONDS):
            return None
        self.busy_until[link] = now + backlog + size / self.bytes_per_second
        if link[1] == self.member:
            self.bytes_to_member += size
        return self.busy_until[link] + self.round_trip / 2


def parse_shape(line: str) -> Shape:
    mbit, rtt_ms, stall_ms, member, scope = line.split()
    return Shape(
        bytes_per_second=float(mbit) * 1e6 / 8,
        round_trip=int(rtt_ms) / 1000,
        stall=int(stall_ms) / 1000,
        member=int(member),
        shapes_all=scope == "all",
    )


def create_device(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    request = struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI)
    fcntl.ioctl(device, TUNSETIFF, request)
    return device


async def main() -> None:
    loop = asyncio.get_running_loop()
    devices = {member: create_device(f"peer{member}") for member in (1, 2, 3)}
    shape: Shape | None = None

    def relay(sender: int) -> None:
        try:
            packet = os.read(devices[sender], 1 << 16)
        except OSError as error:
            if error.errno != errno.EBADFD:
                raise
            # The benchmark is over, and the device has disappeared with its namespace.
            raise SystemExit from error
        version, receiver = packet[0] >> 4, packet[19]
        if version != 4 or receiver not in devices:
            return
        if shape is None:
            os.write(devices[receiver], packet)
        elif (arrival := shape.transmit((sender, receiver), len(packet))) is not None:
            loop.call_at(arrival, os.write, devices[receiver], packet)

    for member, device in devices.items():
        loop.add_reader(device, relay, member)
    while line := await asyncio.to_thread(sys.stdin.readline):
        print(shape.bytes_to_member if shape else 0, flush=True)
        shape = parse_shape(line) if line.strip() else None


if __name__ == "__main__":
    asyncio.run(main())
