"""A routed network of Linux namespaces, which has no way out and ends with this process.

This process is the router, the name server and the client. Faults are rules in the
router's forward chain, so they hit only the traffic between hosts, and no sender gets
an error from its own kernel.
"""

import collections
import contextlib
import ctypes
import fcntl
import os
import select
import struct
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from checks import ensure
from names import NameServer

HOME = Path("/run/machines")
ROUTER = "10.77.0.1"
# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def shell(script: str, text: str = "") -> str:
    done = subprocess.run(
        ["sh", "-ec", script], input=text, capture_output=True, text=True, check=False
    )
    ensure(done.returncode == 0, f"{script}: {done.stdout}{done.stderr}")
    return done.stdout


def name(host: int) -> str:
    return f"n{host}.test"


def towards(senders: Iterable[int], receivers: Iterable[int], action: str = "drop") -> list[str]:
    """The rules for one direction between two sets of hosts."""
    return [f'iifname "v{a}" oifname "v{b}" {action}' for a in senders for b in receivers]


def between(some: Iterable[int], others: Iterable[int], action: str = "drop") -> list[str]:
    return towards(some, others, action) + towards(others, some, action)


class Network:
    def __init__(self) -> None:
        is_fresh = os.getpid() == 1 and not shell("ip -o address; ip route")
        ensure(is_fresh, "this runs only in namespaces of its own")
        shell(f"""
            target=$(readlink -m /etc/resolv.conf)
            mount -t tmpfs none /run
            mkdir {HOME}
            case $target in /run/*) install -D /dev/null $target;; esac
            echo nameserver {ROUTER} >/run/resolver
            mount --bind /run/resolver /etc/resolv.conf
            ip link set lo up
            ip address add {ROUTER}/32 dev lo
            ip route add blackhole 10.77.0.0/16
            cd /proc/sys/net/ipv4
            echo 1 >ip_forward
            echo 0 | tee conf/all/rp_filter conf/default/rp_filter
        """)
        self.addresses: dict[int, str] = {}
        self.names = NameServer(ROUTER)

    def plug(self, host: int, subnet: int | None = None) -> None:
        """Gives a host an address, and a kernel that knows no connection."""
        prefix = f"10.77.{subnet or host}"
        shell(f"""
            ip netns add h{host}
            ip link add v{host} up type veth peer name eth0 netns h{host}
            ip address add {prefix}.1/24 dev v{host}
            ip -n h{host} link set lo up
            ip -n h{host} address add {prefix}.2/24 dev eth0
            ip -n h{host} link set eth0 up
            ip -n h{host} route add 10.77.0.0/16 via {prefix}.1
        """)
        self.addresses[host] = self.names.records[name(host)] = f"{prefix}.2"

    def unplug(self, host: int) -> None:
        shell(f"ip link delete v{host}; ip netns delete h{host}")

    @contextlib.contextmanager
    def silent_neighbour(self, host: int, others: list[int]) -> Iterator[None]:
        """In this block, the others ask for a host's address with ARP, and nothing answers."""
        route = f"{self.addresses[host]}/32 dev eth0"
        for other in others:
            shell(f"ip -n h{other} route add {route}")
        yield
        for other in others:
            shell(f"ip -n h{other} route delete {route}")

    def has_asked_in_vain(self, host: int, neighbour: int) -> bool:
        """Whether the host's last ARP request for a neighbour is unanswered."""
        entry = shell(f"ip -n h{host} neighbour show {self.addresses[neighbour]}")
        return "INCOMPLETE" in entry or "FAILED" in entry

    def take_over(self, address: str, port: int) -> None:
        """Makes the traffic for an address end at this process, silently except at one port."""
        rule = f"ip daddr {address} tcp dport != {port} drop"
        chain = f"chain own {{ type filter hook input priority 0; {rule}; }}"
        shell(
            f"nft -f -; ip address add {address}/32 dev lo", f"table inet stranger {{ {chain}; }}\n"
        )

    def prefix(self, host: int) -> list[str]:
        """The words that run a command on a host."""
        return ["nsenter", f"--net=/run/netns/h{host}"]

    @contextlib.contextmanager
    def on(self, host: int) -> Iterator[None]:
        """Sockets that are made in this block belong to the host."""
        setns = ctypes.CDLL(None).setns
        with open("/proc/thread-self/ns/net") as own, open(f"/run/netns/h{host}") as other:
            ensure(setns(other.fileno(), 0) == 0, f"cannot enter host {host}")
            try:
                yield
            finally:
                ensure(setns(own.fileno(), 0) == 0, f"cannot leave host {host}")

    def connections(self, host: int, selection: str) -> list[str]:
        """The host's open connections that match a filter of `ss`, with their timers."""
        words = [*self.prefix(host), "ss -Htno state established", selection]
        return shell(" ".join(words)).splitlines()

    def set_faults(self, rules: Iterable[str]) -> None:
        """Replaces all rules at once."""
        chain = "\n".join(["type filter hook forward priority 0;", *rules])
        shell(
            "nft -f -", f"flush ruleset\ntable inet faults {{ chain all_hosts {{\n{chain}\n}}\n}}\n"
        )

    def heal(self) -> None:
        self.set_faults([])

    def delay(self, round_trip_seconds: float) -> None:
        """Delays all traffic between hosts. Not every kernel has netem, so it uses TUN."""
        line = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(line, TUNSETIFF, struct.pack("16sH22x", b"line", IFF_TUN | IFF_NO_PI))
        threading.Thread(target=carry, args=(line, round_trip_seconds / 2), daemon=True).start()
        shell("ip link set line up txqueuelen 20000")
        shell("ip route add 10.77.0.0/16 dev line table 7")
        for host in self.addresses:
            shell(f"ip rule add iif v{host} table 7")


def carry(line: int, seconds: float) -> None:
    """Gives each packet back to the kernel after a delay."""
    queue: collections.deque[tuple[float, bytes]] = collections.deque()
    while True:
        wait = max(0, queue[0][0] - time.monotonic()) if queue else None
        if select.select([line], [], [], wait)[0]:
            queue.append((time.monotonic() + seconds, os.read(line, 1 << 16)))
        while queue and queue[0][0] <= time.monotonic():
            os.write(line, queue.popleft()[1])
