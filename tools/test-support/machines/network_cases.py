"""Faults of the network, of the name server and of clients. Each case gets a running cluster."""

import contextlib
import re
import resource
import select
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from checks import HANG_SECONDS, Lost, ensure, must_lose, retry, until
from clients import Resp
from cluster import CLIENT, PEER, RAFT, Cluster, new_key
from network import between, towards

from servers import PASSWORD, Kv, Shards

RESET = "meta l4proto tcp reject with tcp reset"
# A host that runs no node.
OUTSIDER = 9


@contextlib.contextmanager
def writers(cluster: Cluster) -> Iterator[None]:
    """Writes at every node during the block, and then reads all acknowledged writes."""
    ended = threading.Event()

    def write(node: int) -> None:
        while not ended.wait(0.7):
            key = new_key()
            with contextlib.suppress(OSError):
                cluster.put(node, key)
                cluster.acknowledge(key)

    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        results = pool.map(write, cluster.nodes)
        try:
            yield
        finally:
            ended.set()
        list(results)
    cluster.check_all()


def is_readable(stream: socket.socket) -> bool:
    return bool(select.select([stream], [], [], 0)[0])


def probes_soon(connections: list[str]) -> bool:
    """Whether a keepalive timer is within 10 s. That of an ordinary client starts at a minute."""
    return bool(re.search(r"keepalive,((10|\d(\.\d+)?)sec|[\d.]+ms)", " ".join(connections)))


def is_fully_connected(cluster: Cluster) -> bool:
    counts = [len(cluster.network.connections(node, f"dport {PEER}")) for node in cluster.nodes]
    return min(counts) >= len(cluster.nodes) - 1


def break_peer_connections(cluster: Cluster) -> None:
    """Cuts all hosts apart, until each node has given up the connections that it has dialled."""
    network = cluster.network
    dialled = f"dport {PEER} or dport {RAFT}"
    network.set_faults(["drop"])
    until(
        "the cut is noticed",
        lambda: not any(network.connections(node, dialled) for node in cluster.nodes),
    )
    network.heal()


def partitions(cluster: Cluster) -> None:
    """The leader ends up in a minority: silently, in one direction, and with resets."""
    with writers(cluster):
        for rules, action in (between, "drop"), (towards, "drop"), (between, RESET):
            roles = cluster.roles()
            minority = roles[: len(roles) // 2]
            majority = [node for node in cluster.nodes if node not in minority]
            cluster.network.set_faults(rules(minority, majority, action))
            key = cluster.write(majority[0])
            # The former leader may refuse this read, but must not answer it from its lease.
            with contextlib.suppress(OSError):
                if cluster.is_linearizable and not cluster.has(roles[0], key):
                    raise Lost(f"node {roles[0]} serves a stale read while it is cut off")
            cluster.network.heal()
            cluster.verify()


def partitions_control(cluster: Cluster) -> None:
    """mesh serves on both sides of a partition, so it must fail as a linearizable store."""
    cluster.is_linearizable = True
    must_lose(lambda: partitions(cluster))


def packet_loss(cluster: Cluster) -> None:
    with writers(cluster):
        cluster.network.set_faults(["numgen random mod 10 0 drop"])
        for _ in range(5):
            cluster.verify()
        cluster.network.heal()


def names_fail(cluster: Cluster) -> None:
    """Nodes find each other again without a name server, and forward to a new leader."""
    network = cluster.network
    # An address is remembered only once it was reached.
    until("all have dialled each other", lambda: is_fully_connected(cluster))
    cluster.verify()
    network.names.is_failing = True
    break_peer_connections(cluster)
    cluster.verify()

    network.names.delay_seconds = HANG_SECONDS
    leader, *others = cluster.roles()
    network.set_faults(between([leader], others))
    for node in others:
        cluster.write(node)
    network.heal()
    cluster.verify()


def addresses_swap(cluster: Cluster) -> None:
    """Two machines return at each other's address, while every answer comes late."""
    first, second, *_ = cluster.roles()
    cluster.network.names.delay_seconds = 0.5
    for node in first, second:
        cluster.vanish(node)
    for node, subnet in (first, second), (second, first):
        cluster.network.plug(node, subnet)
        cluster.start(node)
    cluster.verify()
    cluster.check_all()


def machines_are_off(cluster: Cluster) -> None:
    """The leader's minority loses power on the others' subnet, and later returns."""
    network = cluster.network
    roles = cluster.roles()
    minority, majority = roles[: len(roles) // 2], roles[len(roles) // 2 :]
    with contextlib.ExitStack() as outage:
        for node in minority:
            cluster.vanish(node)
            outage.enter_context(network.silent_neighbour(node, majority))
        until(
            "packets wait for ARP",
            lambda: all(any(network.has_asked_in_vain(a, b) for a in majority) for b in minority),
        )
        count, size = cluster.load
        for turn in range(count):
            cluster.write(majority[turn % len(majority)], size)
        cluster.check_all()
    for node in minority:
        network.plug(node)
        cluster.start(node)
    cluster.verify()


def slow_link(cluster: Cluster) -> None:
    """Nodes connect again although a round trip takes longer than a first dial may."""
    socket.setdefaulttimeout(30)
    cluster.network.delay(0.6)
    break_peer_connections(cluster)
    for node in cluster.nodes:
        cluster.check(node, cluster.write(node))


def slow_link_is_ready(cluster: Cluster) -> None:
    slow_link(cluster)
    cluster.await_ready()


def keepalive(cluster: Cluster) -> None:
    """The kernel will probe an idle client within five minutes, as it does for Redis."""
    network = cluster.network
    network.plug(OUTSIDER)

    def has_timer() -> bool:
        with network.on(OUTSIDER):
            client = cluster.connect(1)
        with client:
            # Connections are accepted in order, so the idle one is open after this.
            cluster.write(1)
            lines = network.connections(1, f"dst {network.addresses[OUTSIDER]}")
        return any(re.search(r"keepalive,([0-4]min|[\d.]+(sec|ms))", line) for line in lines)

    until("an idle connection has a keepalive timer", has_timer)


def follower_vanishes(cluster: Kv) -> None:
    """The blocked pops that a dead follower has forwarded end, and take no jobs."""
    network = cluster.network
    workers = []

    def block_worker() -> tuple[int, int] | None:
        leader, follower, _ = cluster.roles()
        # This closes the worker of an earlier attempt, which an election has spoilt.
        workers[:] = [cluster.client(follower)]
        workers[0].send("BLPOP", "jobs", 0)
        until(
            "the worker blocks or is refused",
            lambda: count_blocked() == 1 or is_readable(workers[0].stream),
        )
        is_soon = probes_soon(
            network.connections(leader, f"sport {CLIENT} dst {network.addresses[follower]}")
        )
        return (leader, follower) if is_soon and count_blocked() == 1 else None

    def count_blocked() -> int:
        return sum(
            int(cluster.info(node)["blocked_clients"])
            for node in cluster.running
            if cluster.leads(node)
        )

    leader, follower = until("the leader watches a forwarder closely", block_worker)
    cluster.vanish(follower)
    until("the pop has ended", lambda: count_blocked() == 0)
    retry("a job is pushed", cluster.call, leader, "RPUSH", "jobs", "job")
    ensure(
        retry("the jobs are counted", cluster.call, leader, "LLEN", "jobs"),
        "a dead worker has taken the job",
    )


def firewall_forgets(cluster: Kv) -> None:
    """A follower replaces an idle connection to the leader that passes no more packets."""
    socket.setdefaulttimeout(HANG_SECONDS)
    network = cluster.network

    def forward() -> tuple[int, Resp] | None:
        follower = cluster.roles()[1]
        client = cluster.client(follower)
        client.call("SET", "a", 1)
        return (
            (follower, client)
            if probes_soon(network.connections(follower, f"dport {CLIENT}"))
            else None
        )

    follower, client = until("a follower watches its leader closely", forward)
    network.set_faults([f"tcp dport {CLIENT} drop"])
    until("the connection ends", lambda: not network.connections(follower, f"dport {CLIENT}"))
    network.heal()
    ensure(retry("a read is forwarded", client.call, "GET", "a") == b"1", "the value is gone")


def password_stays(cluster: Kv) -> None:
    """No password goes to a remembered address whose owner is not known any more."""
    network = cluster.network
    until("all have dialled each other", lambda: is_fully_connected(cluster))
    leader, follower, _ = cluster.roles()
    client = retry("a client connects", cluster.client, follower)
    network.names.is_failing = True
    # The follower must learn of the leader's end only through its timeouts.
    address = network.addresses[leader]
    network.take_over(address, CLIENT)
    with socket.create_server((address, CLIENT)) as stranger:
        with contextlib.suppress(OSError):
            client.call("GET", "a")
        while is_readable(stranger):
            ensure(
                PASSWORD.encode() not in stranger.accept()[0].recv(1000),
                "a stranger got the password",
            )


def slots_move(cluster: Shards) -> None:
    """A move of slots finishes after the two shards were cut apart in its course."""
    source, target = cluster.groups()
    for _ in range(30):
        cluster.write(1, 10_000)

    def owners() -> object:
        return [slots[:2] for slots in cluster.call(1, "CLUSTER", "SLOTS")]

    with writers(cluster):
        before = retry("the slots are listed", owners)
        move = cluster.command("move --slots 0-16383 --to 2")
        slow = cluster.spawn(1, f"{move} --rate 20kb")
        until("the move has begun", lambda: owners() != before)
        slow.kill()
        cluster.network.set_faults(between(source, target))
        calls = " or ".join(f"dst {cluster.network.addresses[node]}:{PEER}" for node in target)
        until(
            "the cut is noticed",
            lambda: not any(cluster.network.connections(node, calls) for node in source),
        )
        cluster.network.heal()
        retry("the move ends", cluster.run, 1, move)


def descriptors_run_out(cluster: Cluster) -> None:
    """A majority waits for a file descriptor, and goes on when there is one."""
    leader, *followers = cluster.roles()
    processes = [cluster.running[node].pid for node in followers]
    soft, hard = resource.prlimit(processes[0], resource.RLIMIT_NOFILE)

    def is_waiting() -> bool:
        for _ in range(10):
            if any("waits for a file descriptor" in cluster.log(node) for node in followers):
                return True
            cluster.put(leader, new_key(cluster.load[1]))
        return False

    for process in processes:
        resource.prlimit(process, resource.RLIMIT_NOFILE, (0, hard))
    until("a node needs a file", is_waiting)
    for process in processes:
        resource.prlimit(process, resource.RLIMIT_NOFILE, (soft, hard))
    cluster.verify()
    cluster.check_all()


def too_many_clients(cluster: Cluster) -> None:
    """A service refuses clients before they take the descriptors of its log."""
    limit = 256
    cluster.wrapper = ["prlimit", f"--nofile={limit}:{limit}"]
    cluster.stop([2, 3])
    cluster.start(2)
    cluster.await_ready()
    idle = [retry("a client connects", cluster.connect, 2) for _ in range(limit)]
    ensure(b" 503 " in retry("it is answered", idle[-1].recv, 100), "no client is refused")
    count, size = cluster.load
    for _ in range(count):
        cluster.write(1, size)
