"""Three network namespaces, one for each site, and the slow links between them.

The kernel's own delay (netem) is missing on many machines. So each site has a TUN device, and a thread carries the packets.
"""

import collections
import fcntl
import os
import pathlib
import select
import struct
import sys
import threading
import time

sys.path.append(str(pathlib.Path(__file__).parents[1] / "vault"))
from sites import run

HOSTS = {"north": "10.79.0.1", "east": "10.79.0.2", "south": "10.79.0.3"}
DELAY_S = 0.010
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
# The place of the receiver's address in an IPv4 packet.
DESTINATION = slice(16, 20)


class Network:
    """`cut` has the pairs of sites, as sets, between which no packet passes."""

    def __init__(self):
        assert os.getpid() == 1, "run the tests under `unshare --mount --net --pid --fork --mount-proc`"
        run("mount -t tmpfs run /run")
        self.cut = []
        self.devices = {site: self.create_site(site, host) for site, host in HOSTS.items()}
        threading.Thread(target=self.carry, daemon=True).start()

    @staticmethod
    def create_site(site, host):
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_CLOEXEC)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", site.encode(), IFF_TUN | IFF_NO_PI))
        run(f"ip netns add {site}")
        run(f"ip link set {site} netns {site} name wan")
        run(f"ip -netns {site} address add {host}/24 dev wan")
        run(f"ip -netns {site} link set wan mtu 9000 txqueuelen 10000 up")
        run(f"ip -netns {site} link set lo up")
        return device

    def isolate(self, site):
        self.cut = [{site, other} for other in HOSTS if other != site]

    def carry(self):
        senders = {device: site for site, device in self.devices.items()}
        receivers = {bytes(map(int, host.split("."))): site for site, host in HOSTS.items()}
        under_way = collections.deque()
        while True:
            wait = max(under_way[0][0] - time.monotonic(), 0) if under_way else None
            for device in select.select(list(senders), [], [], wait)[0]:
                packet = os.read(device, 65536)
                receiver = receivers.get(packet[DESTINATION])
                if receiver and {senders[device], receiver} not in self.cut:
                    under_way.append((time.monotonic() + DELAY_S, self.devices[receiver], packet))
            while under_way and under_way[0][0] <= time.monotonic():
                _, device, packet = under_way.popleft()
                os.write(device, packet)
