"""Runs a command while every UDP packet between loopback addresses takes so many milliseconds.

    unshare --net --map-root-user python3 delay.py MILLISECONDS COMMAND...

The packets pass through a TUN device, because not every kernel has netem. HTTP is not delayed:
gateways and the replicas' own ports are near their users.
"""

import fcntl
import os
import struct
import subprocess
import sys
import threading
import time
from pathlib import Path
from queue import SimpleQueue

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000

# A packet that a process sends goes into the device. Only when it comes out again is it delivered.
ROUTES = """\
link set lo up
link set far up txqueuelen 10000
address add 192.0.2.1/32 dev far
route add 127.0.0.0/8 dev far src 127.0.0.1 table 100
rule add priority 1 iif lo ipproto udp lookup 100
rule add priority 2 lookup local
rule delete priority 0
"""


def open_device() -> int:
    """Makes the device, and routes UDP through it."""
    links = subprocess.check_output(["ip", "-oneline", "link", "show", "up"])
    if links.strip():
        sys.exit("delay.py changes routes, so it needs a new network namespace")
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN | IFF_NO_PI))
    for name, value in [("route_localnet", "1"), ("accept_local", "1"), ("rp_filter", "0")]:
        for link in ["all", "far"]:
            Path("/proc/sys/net/ipv4/conf", link, name).write_text(value)
    subprocess.run(["ip", "-batch", "-"], input=ROUTES, text=True, check=True)
    return device


def main() -> int:
    """Returns the command's exit code."""
    delay, device = int(sys.argv[1]) / 1000, open_device()
    in_flight: SimpleQueue[tuple[bytes, float]] = SimpleQueue()

    def receive() -> None:
        while True:
            in_flight.put((os.read(device, 1 << 16), time.monotonic() + delay))

    def deliver() -> None:
        while True:
            packet, due = in_flight.get()
            time.sleep(max(0, due - time.monotonic()))
            os.write(device, packet)

    for work in [receive, deliver]:
        threading.Thread(target=work, daemon=True).start()
    return subprocess.call(sys.argv[2:])


if __name__ == "__main__":
    sys.exit(main())
