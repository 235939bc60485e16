"""kv with and without shards, mesh, cache and files."""

import re
from typing import Any

from checks import ensure, retry, until
from clients import Refused, Resp, request, s3_headers
from cluster import ADMIN, AUTHORITY, CLIENT, PEER, RAFT, Cluster, value_of
from network import HOME, name

PASSWORD = "sesame-for-tests"


class RespCluster(Cluster):
    def password(self) -> str:
        """The flag for the password, which a port with TLS needs too."""
        if not self.tls and "password" not in self.options:
            return ""
        file = HOME / "password"
        if not file.exists():
            file.write_text(PASSWORD)
        return f"--password-file {file}"

    def member(self, node: int) -> str:
        return f"--member {name(node)}:{CLIENT} {self.password()}"

    def client(self, node: int) -> Resp:
        client = Resp(self.connect(node))
        if self.password():
            client.call("AUTH", PASSWORD)
        return client

    def call(self, node: int, *words: object) -> Any:
        return self.client(node).call(*words)

    def info(self, node: int) -> dict[str, str]:
        return dict(re.findall(r"(\w+):(.*)\r", self.call(node, "INFO").decode()))

    def put(self, node: int, key: str) -> None:
        self.call(node, "SET", key, value_of(key))

    def has(self, node: int, key: str) -> bool:
        return self.call(node, "GET", key) == value_of(key)

    def place(self, node: int, directory: str) -> str:
        return (
            f"--id {node} --dir data/{directory}{node} {self.security(node)} "
            f"--listen 0.0.0.0:{CLIENT} --peer-listen 0.0.0.0:{PEER} "
            f"--peer-announce {name(node)}:{PEER}"
        )

    def back_up(self) -> None:
        self.once("backup", 1, f"backup {self.member(1)} {self.trust()} --to backup")


class Kv(RespCluster):
    program = domain = "kv"
    load = (8, 500_000)

    def place(self, node: int, directory: str) -> str:
        return f"{super().place(node, directory)} --announce {name(node)}:{CLIENT}"

    def serve(self, node: int, directory: str) -> None:
        lease = "--lease-drift 1000" if "lease" in self.options else ""
        self.start(
            node,
            f"serve --dir data/{directory}{node} --forward --window 4 {lease} "
            f"--metrics 0.0.0.0:{ADMIN} {self.security(node)} {self.password()}",
        )

    def grow(self, group: list[int], directory: str) -> None:
        for node in group[1:]:
            step = f"join {directory}{node}"
            if step not in self.done:
                self.await_ready()
            self.once(step, node, f"join {self.place(node, directory)} {self.member(group[0])}")
            self.serve(node, directory)
        self.await_voters(group)

    def await_voters(self, group: list[int]) -> None:
        self.await_ready()
        status = f"status {self.member(group[0])} {self.trust()}"
        until("all nodes vote", lambda: self.run(1, status).count(" voter ") >= len(group))

    def found(self) -> None:
        for group in self.groups():
            first = group[0]
            self.once(
                f"init {first}", first, f"init {self.place(first, 'n')} --protocol {self.protocol}"
            )
            self.serve(first, "n")
            self.grow(group, "n")

    def restore(self) -> None:
        how = f"--from backup --members {self.members(CLIENT)} --protocol {self.protocol}"
        for node in self.nodes:
            line = f"restore --as successor {self.place(node, 'r')} {how}"
            self.once(f"restore {node}", node, line)
            self.serve(node, "r")
        self.await_voters(self.nodes)

    def recover(self) -> None:
        self.once("recover", 1, "recover --as successor --dir data/r1 --accept-data-loss")
        self.serve(1, "r")
        self.grow(self.nodes, "j")

    def leads(self, node: int) -> bool:
        return self.info(node)["raft_role"] == "leader"


class Shards(Kv):
    """Two groups. Half of the slots move to the second, with their keys."""

    procedures = ("found",)

    def groups(self) -> list[list[int]]:
        return [[1, 2, 3], [4, 5, 6]]

    def command(self, words: str) -> str:
        return f"cluster {words} {self.member(1)} {self.trust()}"

    def found(self) -> None:
        super().found()
        self.once("create", 1, self.command("create"))
        self.once("add", 1, self.command(f"add --group {name(4)}:{CLIENT}"))
        for _ in range(10):
            self.write(1)
        self.once("balance", 1, self.command("balance"))

    def call(self, node: int, *words: object) -> Any:
        try:
            return super().call(node, *words)
        except Refused as error:
            if moved := re.match(r"MOVED \d+ n(\d)", str(error)):
                return super().call(int(moved[1]), *words)
            raise


class Mesh(RespCluster):
    program = domain = "mesh"
    procedures = ("found", "restore")
    is_linearizable = False

    def serve_all(self, directory: str) -> None:
        for node in self.nodes:
            how = "" if node == 1 else f"--join {name(1)}:{PEER}"
            self.start(node, f"serve {self.place(node, directory)} {self.password()} {how}")
        self.await_ready()

    def found(self) -> None:
        self.once("init", 1, "init --dir data/n1 --id 1")
        self.serve_all("n")

    def restore(self) -> None:
        self.once("restore", 1, "restore --dir data/r1 --id 1 --from backup")
        self.serve_all("r")

    def is_ready(self, node: int) -> bool:
        reached = re.findall("level|repairing", str(self.call(node, "MESH.NODES")))
        return len(reached) >= len(self.running) - 1


class Cache(RespCluster):
    program = "cache"
    is_linearizable = False

    def found(self) -> None:
        memory = "1MiB" if "small" in self.options else "8MiB"
        for node in self.nodes:
            others = [
                f"--node {other}={name(other)}:{CLIENT}" for other in self.nodes if other != node
            ]
            self.start(
                node,
                f"serve --id {node} --insecure --cluster test --memory {memory} "
                f"--listen {name(node)}:{CLIENT} {' '.join(others)}",
            )
        self.await_ready()

    def check(self, node: int, key: str) -> None:
        """A miss is always allowed."""
        value = retry(f"node {node} answers a read", self.call, node, "GET", key)
        ensure(value in (None, value_of(key)), f"node {node} has a wrong value for {key}")

    def count_up(self, node: int) -> int:
        return self.call(node, "CACHE.NODES").count(b" up")

    def is_ready(self, node: int) -> bool:
        return self.count_up(node) == len(self.nodes) and self.info(node)["cache_is_moving"] == "0"


class Files(Cluster):
    program = "files"
    domain = "cluster-files"
    KEY = ("TESTKEY0000000000000", "a-secret-that-only-these-tests-ever-use0")

    def environment(self) -> dict[str, str]:
        scheme = "https" if self.tls else "http"
        authority = {"AWS_CA_BUNDLE": str(AUTHORITY)} if self.tls else {}
        return {
            **super().environment(),
            **authority,
            "AWS_ACCESS_KEY_ID": self.KEY[0],
            "AWS_SECRET_ACCESS_KEY": self.KEY[1],
            "AWS_ENDPOINT_URL": f"{scheme}://{name(1)}:{CLIENT}",
        }

    def s3(self, node: int, line: str, body: bytes = b"") -> bytes | None:
        headers = s3_headers(f"{name(node)}:{CLIENT}", line, *self.KEY)
        return request(self.connect(node), line, body, headers)

    def await_voters(self) -> None:
        def count() -> int:
            self.ensure_running()
            return len(re.findall("up +(voter|leader)", self.run(1, "status")))

        until("all servers vote", lambda: count() >= len(self.running))

    def found(self) -> None:
        for node in self.nodes:
            step = f"join {node}" if node > 1 else "init"
            if node > 1 and step not in self.done:
                self.await_voters()
            self.once(
                step,
                node,
                f"{'join' if node > 1 else 'init --key-from-env'} "
                f"--dir data/n{node} --id {node} --zone z{node} "
                f"--peer {name(node)}:{PEER} --raft {name(node)}:{RAFT}",
            )
            self.start(
                node,
                f"serve --dir data/n{node} --bind 0.0.0.0 --listen 0.0.0.0:{CLIENT} "
                f"--metrics 0.0.0.0:{ADMIN} --snapshot-log-bytes 40000 {self.security(node)}",
            )
        self.await_voters()
        self.await_ready()
        retry("the bucket exists", lambda: self.s3(1, "GET /box") or self.s3(1, "PUT /box"))

    def back_up(self) -> None:
        # Its rename bypasses the C library and cannot be recorded, so no cut hits this file.
        self.once("backup", 1, f"backup {HOME}/backup")

    def restore(self) -> None:
        how = f"--from {HOME}/backup --members {self.members(RAFT)}"
        for node in self.nodes:
            self.once(f"restore {node}", node, f"restore --as successor --dir data/n{node} {how}")
        self.found()

    def recover(self) -> None:
        self.once("recover", 1, "recover --as successor --dir data/n1")
        for node in self.nodes[1:]:
            self.once(f"follow {node}", node, f"restore --dir data/n{node} --follow")
        self.found()

    def leads(self, node: int) -> bool:
        return bool(re.search(rb"(?m)^raft_is_leader\S* 1", self.admin(node, "GET /metrics")))

    def put(self, node: int, key: str) -> None:
        self.s3(node, f"PUT /box/{key}", value_of(key))

    def has(self, node: int, key: str) -> bool:
        return self.s3(node, f"GET /box/{key}") == value_of(key)
