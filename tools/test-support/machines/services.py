"""The example services, which stand for raft-driver, paxos-driver and `Host`."""

import json
import os
import subprocess
from pathlib import Path

import disk
from checks import HANG_SECONDS, retry, until
from clients import Refused, request
from cluster import ADMIN, AUTHORITY, CLIENT, PEER, ROOT, Cluster, value_of
from network import HOME, Network, name

BACKUP = ROOT / "backup"
# What `restore` says if a power cut has come after its success, and before its answer.
RESTORED = ("accepted here already", "has the data of a cluster", "has a host already")


class Service(Cluster):
    program = "service-kv"
    flags = "--snapshot-log-bytes 200000"
    has_tls_for_clients = False

    def __init__(self, network: Network, options: list[str]) -> None:
        super().__init__(network, options)
        self.directories: dict[int, Path] = {}
        self.starts_in_maintenance = False

    @property
    def domain(self) -> str:
        return "paxos-example" if self.protocol == "paxos" else "cluster-example"

    def security(self, node: int) -> str:
        """The HTTP ports need `--insecure` in any case."""
        tls = f" --tls {HOME}/{node}.pem {HOME}/{node}.key {AUTHORITY}" if self.tls else ""
        return f"--insecure{tls}"

    def environment(self) -> dict[str, str]:
        maintenance = {"QUORATE_MAINTENANCE": "1"} if self.starts_in_maintenance else {}
        return {**super().environment(), **maintenance}

    def serve(self, node: int, directory: str, how: str = "") -> None:
        self.directories[node] = ROOT / f"data/{directory}{node}"
        how = how or f"--bootstrap {self.members(PEER)}"
        self.start(
            node,
            f"--id {node} --dir data/{directory}{node} --protocol {self.protocol} "
            f"--listen 0.0.0.0:{PEER} --announce {name(node)}:{PEER} "
            f"--http 0.0.0.0:{CLIENT} --admin 0.0.0.0:{ADMIN} "
            f"{self.security(node)} {self.flags} {how}",
        )

    def serve_until(self, step: str, node: int, directory: str) -> None:
        """Starts a node, in maintenance unless this step is done."""
        self.starts_in_maintenance = step not in self.done
        self.serve(node, directory)
        self.starts_in_maintenance = False

    def quorate(self, node: int, line: str) -> str:
        self.ensure_running()
        words = [Path(os.environ["PROGRAMS"], "quorate"), self.directories[node], *line.split()]
        ended = subprocess.run(
            words,
            # It writes the backups, so a recording needs its changes too.
            env=self.environment(),
            capture_output=True,
            text=True,
            timeout=HANG_SECONDS,
            check=False,
        )
        if ended.returncode:
            raise ChildProcessError(f"`quorate {line}` has failed: {ended.stderr}")
        return ended.stdout

    def call_once(self, step: str, node: int, line: str) -> None:
        if step not in self.done:
            self.mark(disk.BEGUN, step)
            self.finish(step, retry(f"{step} succeeds", self.call, node, line))

    def call(self, node: int, line: str) -> str:
        """Like `quorate`, but goes on as the runbook says after an interrupted restore."""
        try:
            return self.quorate(node, line)
        except ChildProcessError as refusal:
            if not any(words in str(refusal) for words in RESTORED):
                raise
            return self.quorate(node, "maintenance --end")

    def found(self) -> None:
        for node in self.nodes:
            self.serve(node, "n")
        self.await_ready()

    def back_up(self) -> None:
        self.call_once("backup", 1, f"backup {BACKUP}")

    def restore(self, backup: Path = BACKUP, directory: str = "r") -> None:
        steps = {node: f"restore {directory}{node}" for node in self.nodes}
        for node, step in steps.items():
            self.serve_until(step, node, directory)
        for node, step in steps.items():
            self.call_once(step, node, f"restore {backup} --as successor")
        self.await_ready()

    def recover(self) -> None:
        self.serve_until("recover", 1, "r")
        self.call_once("inspect", 1, "inspect")
        self.call_once("recover", 1, f"recover {self.done['inspect'].split()[1]} --as successor")
        for node in self.nodes[1:]:
            self.serve(node, "j", f"--join 1={name(1)}:{PEER}")
        for node in self.nodes[1:]:
            self.call_once(f"add {node}", 1, f"add {node} {name(node)}:{PEER}")
        self.await_ready()

    def is_ready(self, node: int) -> bool:
        return self.admin(node, "GET /ready") is not None

    def leads(self, node: int) -> bool:
        return json.loads(self.quorate(node, "status --json"))["leader"] == node

    def put(self, node: int, key: str) -> None:
        request(self.connect(node), f"PUT /keys/{key}", value_of(key))

    def has(self, node: int, key: str) -> bool:
        return request(self.connect(node), f"GET /keys/{key}") == value_of(key)


class Redb(Service):
    program = "service-redb"


class Locks(Service):
    """A write takes a lock, which another owner then cannot get."""

    program = "service-locks"
    flags = "--snapshot-log-bytes 1000 --lease-ms-max 3600000"
    # After a restore it grants nothing, until all leases have ended.
    procedures = ("found",)
    load = (20, 0)

    def put(self, node: int, key: str, owner: int = 1) -> None:
        request(self.connect(node), f"POST /locks/{key}?owner={owner}&lease_ms=3600000")

    def has(self, node: int, key: str) -> bool:
        try:
            self.put(node, key, owner=2)
        except Refused as error:
            if str(error).startswith("423"):
                return True
            raise
        return False


class Host(Service):
    program = "service-counters"
    domain = "hosts-example"
    flags = "--snapshot-log-bytes 1000"
    load = (30, 0)
    leads = Cluster.leads

    def found(self) -> None:
        super().found()
        if "shards" not in self.done:
            retry("the shards are created", self.admin, 1, "POST /shards")
            self.finish("shards")
        until("every group has all its voters", self.is_settled)

    def is_settled(self) -> bool:
        return all(group["is_settled"] for group in json.loads(self.quorate(1, "groups --json")))

    def recover(self) -> None:
        if "salvage" not in self.done:
            self.serve_until("salvage", 1, "r")
            self.call_once("salvage", 1, f"salvage {ROOT}/salvaged")
            self.stop([1])
        self.restore(ROOT / "salvaged", "j")

    def put(self, node: int, key: str) -> None:
        # Long names fill the log, and so cause snapshots.
        request(self.connect(node), f"POST /counters/{key:x<250}", headers={"Idempotency-Key": key})

    def has(self, node: int, key: str) -> bool:
        return request(self.connect(node), f"GET /counters/{key:x<250}") == b"1\n"
