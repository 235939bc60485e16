"""What the clusters of all programs share. Node N runs on host N, and announces its name."""

import os
import random
import signal
import socket
import ssl
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Iterable
from pathlib import Path

import disk
from checks import HANG_SECONDS, Lost, ensure, retry, until
from clients import request
from network import HOME, Network, name, shell

CLIENT, PEER, ADMIN, RAFT = 7001, 7002, 7003, 7004
ROOT = HOME / "disk"
AUTHORITY = HOME / "ca.pem"


def new_key(value_bytes: int = 20) -> str:
    return f"{os.urandom(6).hex()}-{value_bytes}"


def value_of(key: str) -> bytes:
    """Each key has one value, so a repeated write changes nothing."""
    return random.Random(key).randbytes(int(key.split("-")[1]))


class Cluster(ABC):
    """`options` are words such as `paxos`, `tls` and `five`.

    A procedure, such as `found`, can be called again after a power cut. It then skips the
    commands that had succeeded, as an operator would.
    """

    program: str
    # The name in a node's certificate, after `node-N.`.
    domain: str
    procedures = ("found", "restore", "recover")
    is_linearizable = True
    has_tls_for_clients = True
    # The number and the size of the values that cause a snapshot.
    load = (8, 60_000)

    def __init__(self, network: Network, options: list[str]) -> None:
        self.network = network
        self.options = options
        self.protocol = "paxos" if "paxos" in options else "raft"
        self.nodes = [node for group in self.groups() for node in group]
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        self.lines: dict[int, str] = {}
        # The output of each command that has succeeded.
        self.done: dict[str, str] = {}
        self.acknowledged: list[str] = []
        # The command that a power cut has interrupted.
        self.interrupted: str | None = None
        self.recorder: disk.Recorder | None = None
        self.wrapper: list[str] = []

        ROOT.mkdir()
        for node in self.nodes:
            network.plug(node)
        self.tls = self.issue_certificates() if "tls" in options else None

    @abstractmethod
    def found(self) -> None:
        """Creates the cluster, and waits until it is ready."""

    @abstractmethod
    def put(self, node: int, key: str) -> None: ...

    @abstractmethod
    def has(self, node: int, key: str) -> bool: ...

    def is_ready(self, node: int) -> bool:
        return self.admin(node, "GET /readyz") is not None

    def leads(self, node: int) -> bool:
        """Where there is no single leader, node 1 stands for it."""
        return node == 1

    def groups(self) -> list[list[int]]:
        """The sets of nodes of which each needs its majority."""
        return [[1, 2, 3, 4, 5] if "five" in self.options else [1, 2, 3]]

    def roles(self) -> list[int]:
        """The nodes of the first group, beginning with its leader."""
        group = self.groups()[0]
        leader = until("a node leads", lambda: next(filter(self.leads, group), None))
        return sorted(group, key=lambda node: node != leader)

    def members(self, port: int) -> str:
        return ",".join(f"{node}={name(node)}:{port}" for node in self.nodes)

    def issue_certificates(self) -> ssl.SSLContext:
        new = "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        usage = "-addext keyUsage=keyCertSign"
        shell(f"cd {HOME}; {new} -x509 -subj /CN=ca {usage} -keyout ca.key -out ca.pem")
        for node in self.nodes:
            names = f"subjectAltName=DNS:node-{node}.{self.domain},DNS:{name(node)}"
            shell(f"""
                cd {HOME}
                {new} -subj /CN=n{node} -addext {names} -keyout {node}.key |
                openssl x509 -req -CA ca.pem -CAkey ca.key -copy_extensions copy >{node}.pem
            """)
        return ssl.create_default_context(cafile=AUTHORITY)

    def security(self, node: int) -> str:
        """The flags of a node."""
        own = f"--tls-cert {HOME}/{node}.pem --tls-key {HOME}/{node}.key"
        return f"{own} {self.trust()}" if self.tls else self.trust()

    def trust(self) -> str:
        """The flags of a command that calls a node."""
        return f"--tls-ca {AUTHORITY}" if self.tls else "--insecure"

    def environment(self) -> dict[str, str]:
        recording = self.recorder.environment if self.recorder else {}
        return {"PATH": os.environ["PATH"], "NO_COLOR": "1", **recording}

    def spawn(self, node: int, line: str, stdout: int | None = None) -> subprocess.Popen[bytes]:
        program = Path(os.environ["PROGRAMS"], self.program)
        words = [*self.network.prefix(node), *self.wrapper, program, *line.split()]
        with open(HOME / f"{node}.log", "a") as log:
            return subprocess.Popen(
                words,
                cwd=ROOT,
                env=self.environment(),
                stdin=subprocess.DEVNULL,
                stdout=stdout or log,
                stderr=log,
            )

    def run(self, node: int, line: str) -> str:
        """Runs a command to its end. Its complaints go to the node's log."""
        process = self.spawn(node, line, subprocess.PIPE)
        output = process.communicate(timeout=HANG_SECONDS)[0].decode()
        if process.returncode:
            raise ChildProcessError(f"`{self.program} {line}` has failed: {output}")
        return output

    def once(self, step: str, node: int, line: str) -> None:
        if step in self.done:
            return
        self.mark(disk.BEGUN, step)
        if step != self.interrupted:
            self.finish(step, retry(f"{step} succeeds", self.run, node, line))
            return
        try:
            self.finish(step, self.run(node, line))
        except ChildProcessError:
            # The first run may have been complete. If it was not, the node will not serve.
            self.finish(step)

    def finish(self, step: str, output: str = "") -> None:
        self.done[step] = output
        self.mark(disk.DONE, f"{step}\n{output}")

    def mark(self, kind: str, text: str) -> None:
        if self.recorder:
            self.recorder.mark(kind, text)

    def start(self, node: int, line: str | None = None) -> None:
        self.lines[node] = line or self.lines[node]
        self.running[node] = self.spawn(node, self.lines[node])

    def stop(self, nodes: Iterable[int], how: int = signal.SIGKILL) -> None:
        processes = [self.running.pop(node) for node in list(nodes)]
        for process in processes:
            process.send_signal(how)
        for process in processes:
            process.wait(HANG_SECONDS)

    def vanish(self, node: int) -> None:
        """Ends a node as a power cut does, so that none of its connections is closed."""
        self.network.unplug(node)
        self.stop([node])

    def log(self, node: int) -> str:
        return (HOME / f"{node}.log").read_text(errors="replace")

    def ensure_running(self) -> None:
        for node, process in list(self.running.items()):
            ensure(process.poll() is None, f"node {node} has exited")

    def connect(self, node: int, port: int = CLIENT) -> socket.socket:
        self.ensure_running()
        stream = socket.create_connection((self.network.addresses[node], port))
        if self.tls and self.has_tls_for_clients:
            return self.tls.wrap_socket(stream, server_hostname=name(node))
        return stream

    def admin(self, node: int, line: str, body: bytes = b"") -> bytes | None:
        stream = self.connect(node, ADMIN)
        stream.settimeout(HANG_SECONDS)
        return request(stream, line, body)

    def await_ready(self) -> None:
        until("all nodes are ready", lambda: all(map(self.is_ready, self.running)))

    def acknowledge(self, key: str) -> None:
        self.acknowledged.append(key)
        self.mark(disk.ACKNOWLEDGED, key)

    def write(self, node: int, value_bytes: int = 20) -> str:
        key = new_key(value_bytes)
        retry(f"node {node} takes a write", self.put, node, key)
        self.acknowledge(key)
        return key

    def check(self, node: int, key: str) -> None:
        if not self.is_linearizable:
            until(f"{key} reaches node {node}", lambda: self.has(node, key))
        elif not retry(f"node {node} answers a read", self.has, node, key):
            raise Lost(f"node {node} lacks the acknowledged write {key}")

    def check_all(self) -> None:
        """Reads each acknowledged write at one of the running nodes."""
        for key in self.acknowledged:
            self.check(random.choice(list(self.running)), key)

    def verify(self) -> None:
        """Each node is ready and takes a write, which the next node then has."""
        self.await_ready()
        for node in self.nodes:
            self.check(node % len(self.nodes) + 1, self.write(node))
