"""Groups of kv and of Redis on loopback, for the scripts beside this file."""

import os
import random
import signal
import socket
import subprocess
import threading
import time
from contextlib import suppress

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

HOST = "127.0.0.1"
# A bound socket keeps the system from giving its port away while a server is down.
RESERVED = []


def reserve_port():
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((HOST, 0))
    RESERVED.append(holder)
    return holder.getsockname()[1]


def ask(port, *words):
    with redis.Redis(HOST, port, protocol=2, socket_timeout=10, decode_responses=True, retry=Retry(NoBackoff(), 0)) as client:
        return client.execute_command(*words)


def wait_for(what, condition, seconds=300):
    """Returns the first true value of the condition. The limit only turns a hang into an error."""
    end, error = time.monotonic() + seconds, None
    while time.monotonic() < end:
        try:
            if value := condition():
                return value
        except (redis.RedisError, redis.exceptions.RedisClusterException) as caught:
            error = caught
        time.sleep(0.1)
    raise TimeoutError(f"waited in vain for {what}") from error


class Process:
    """A program with its children. It is killed when the stack is closed."""

    def __init__(self, stack, log, words, **options):
        self.log, self.words, self.options = log, words, options
        self.start()
        stack.callback(self.kill)

    def start(self, *more):
        with self.log.open("a") as log:
            words = [str(word) for word in (*self.words, *more)]
            self.child = subprocess.Popen(words, stdout=log, stderr=log, start_new_session=True, **self.options)

    def kill(self):
        if self.child.returncode is None:
            os.killpg(self.child.pid, signal.SIGKILL)
            self.child.wait()


class Network:
    """Relays TCP connections. While it is cut, the ones that carry replication lose their data."""

    def __init__(self):
        self.is_cut = False

    def relay(self, port, marker):
        """A port that leads to `port`. A connection carries replication once it has carried `marker`."""
        listener = socket.create_server((HOST, 0))
        threading.Thread(target=self.accept, args=(listener, port, marker), daemon=True).start()
        return listener.getsockname()[1]

    def accept(self, listener, port, marker):
        while True:
            near, replicates = listener.accept()[0], threading.Event()
            try:
                far = socket.create_connection((HOST, port))
            except OSError:
                near.close()
                continue
            for ends in ((near, far), (far, near)):
                threading.Thread(target=self.copy, args=(*ends, marker, replicates), daemon=True).start()

    def copy(self, source, sink, marker, replicates):
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                if marker in data:
                    replicates.set()
                if self.is_cut and replicates.is_set():
                    wait_for("the network", lambda: not self.is_cut)
                    break
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class Group:
    """Has `nodes`, their client `ports`, and the ports of its `sentinels`."""

    def client(self):
        return Sentinel([(HOST, port) for port in self.sentinels], decode_responses=True).master_for("mymaster")

    def leader(self):
        for index, node in enumerate(self.nodes):
            if node.child.returncode is None and ask(self.ports[index], "INFO")["role"] == "master":
                return node
        return None

    def fail_over(self, network):
        """Kills the leader, and restarts it once another node leads."""
        wait_for("a whole group", self.is_whole)
        leader = wait_for("a leader", self.leader)
        time.sleep(random.random() / 2)
        if network:
            network.is_cut = True
            time.sleep(0.5)
        leader.kill()
        if network:
            network.is_cut = False
        self.restart(leader, wait_for("a new leader", self.leader))


class Kv(Group):
    def __init__(self, stack, home, program, network=None, protocol="raft", size=3, options=()):
        self.ports = self.sentinels = [reserve_port() for _ in range(size)]
        self.nodes = []
        for number, port in enumerate(self.ports, 1):
            directory, peer = ["--dir", home / f"kv{number}"], reserve_port()
            words = ["join", "--member", f"{HOST}:{self.ports[0]}"] if self.nodes else ["init", "--protocol", protocol]
            words += ["--id", str(number), "--listen", f"{HOST}:{port}", "--peer-listen", f"{HOST}:{peer}"]
            if network:
                words += ["--peer-announce", f"{HOST}:{network.relay(peer, b'')}"]
            subprocess.run([program, *words, *directory], check=True, stdout=subprocess.DEVNULL)
            self.nodes.append(Process(stack, home / f"kv{number}.log", [program, "serve", *directory, *options]))
            wait_for("the new node", self.is_whole)

    def is_whole(self):
        ports = self.ports[: len(self.nodes)]
        return self.leader() and all(str(ask(port, "RAFT.STATUS")).count(" Voter ") == len(ports) for port in ports)

    def restart(self, node, _leader):
        node.start()


class Shards:
    """Three groups of kv. Each failover hits the shard that has the slot of `tag`, which then moves on."""

    def __init__(self, stack, home, program, protocol, tag):
        self.program, self.groups, self.owner = program, [], 0
        for name in "abc":
            (home / name).mkdir()
            self.groups.append(Kv(stack, home / name, program, protocol=protocol))
        self.ports = self.sentinels = [port for group in self.groups for port in group.ports]
        self.slot = redis.crc.key_slot(tag.encode())
        self.order("create")
        for group in self.groups[1:]:
            self.order("add", "--group", f"{HOST}:{group.ports[0]}")
        self.order("balance")
        self.order("move", "--slots", self.slot, "--to", 1)

    def order(self, *words):
        words = [self.program, "cluster", *words, "--member", f"{HOST}:{self.ports[0]}"]
        subprocess.run([str(word) for word in words], check=True, stdout=subprocess.DEVNULL)

    def client(self):
        return wait_for("the cluster", lambda: redis.RedisCluster(HOST, self.ports[0], decode_responses=True))

    def fail_over(self, network):
        self.groups[self.owner].fail_over(network)
        self.owner = (self.owner + 1) % len(self.groups)
        self.order("move", "--slots", self.slot, "--to", self.owner + 1)


class RedisWithSentinel(Group):
    """A master, two replicas and three Sentinels, set up for durability."""

    SERVER = 'save ""\nappendonly yes\nappendfsync always\nmin-replicas-to-write 1\nmin-replicas-max-lag 3\n'
    # With a timeout as short as their ping period of a second, Sentinels also replace masters that are alive.
    SENTINEL = "sentinel down-after-milliseconds mymaster 3000\nsentinel failover-timeout mymaster 10000\n"

    def __init__(self, stack, home, network):
        def start(port, settings, *options):
            directory = home / f"redis{port}"
            directory.mkdir()
            (directory / "conf").write_text(f"bind {HOST}\nport {port}\ndir {directory}\n{settings}")
            return Process(stack, home / f"redis{port}.log", ["redis-server", directory / "conf", *options])

        self.ports, self.sentinels = ([reserve_port() for _ in range(3)] for _ in range(2))
        self.announced = [network.relay(port, b"PSYNC") if network else port for port in self.ports]
        self.nodes, master = [], f"{HOST} {self.announced[0]}"
        for port, announced in zip(self.ports, self.announced):
            role = f"replicaof {master}\n" if self.nodes else ""
            self.nodes.append(start(port, f"{self.SERVER}repl-diskless-sync-delay 0\nreplica-announce-port {announced}\n{role}"))
        wait_for("the replicas", lambda: ask(self.ports[0], "INFO")["connected_slaves"] == 2)
        for port in self.sentinels:
            start(port, f"sentinel monitor mymaster {master} 2\n{self.SENTINEL}", "--sentinel")
        wait_for("the Sentinels", self.is_whole)

    def is_whole(self):
        links = [ask(port, "INFO").get("master_link_status") for port in self.ports]
        views = [ask(port, "SENTINEL MASTER", "mymaster") for port in self.sentinels]
        views = {(view["flags"], view["num-slaves"], view["num-other-sentinels"]) for view in views}
        return links.count("up") == 2 and views == {("master", 2, 2)}

    def restart(self, node, leader):
        node.start("--replicaof", HOST, self.announced[self.nodes.index(leader)])
