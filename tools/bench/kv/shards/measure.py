#!/usr/bin/env python3
"""Measures a sharded kv on loopback. tools/bench/docs/shards.md has the method. Needs Linux."""

import argparse
import binascii
import itertools
import os
import random
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

HERE = Path(__file__).parent
KEYS = 300_000
VALUE = "v" * 100
CLIENT_RATE = 250  # requests per second of each library
PIPELINE, PIPELINE_RATE = 40, 50  # 2,000 writes per second for each shard
SECONDS = 5


def free_ports() -> Iterator[int]:
    """Ports below the ephemeral range, so that no outgoing connection takes one."""
    for port in random.sample(range(10_000, 32_000), 22_000):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        yield port


def ticks(rate: float) -> Iterator[float]:
    """Yields each time of a fixed schedule once it is due."""
    for due in itertools.count(time.monotonic(), 1 / rate):
        time.sleep(max(0, due - time.monotonic()))
        yield due


class Connection(ExitStack):
    def __init__(self, port: int) -> None:
        super().__init__()
        self.socket = self.enter_context(socket.create_connection(("127.0.0.1", port), 60))
        self.replies = self.enter_context(self.socket.makefile("rb"))

    def fields(self, command: str) -> dict[str, str]:
        self.socket.sendall(f"{command}\r\n".encode())
        text = self.replies.read(int(self.replies.readline()[1:]) + 2).decode()
        return dict(line.split(":", 1) for line in text.splitlines() if ":" in line)

    def write(self, keys: list[str]) -> None:
        self.socket.sendall("".join(f"SET {key} {VALUE}\r\n" for key in keys).encode())
        for _ in keys:
            if (reply := self.replies.readline()) != b"+OK\r\n":
                sys.exit(f"a write failed with {reply!r}: is the machine overloaded?")


class Cluster(ExitStack):
    """Processes and their data, which are removed on exit."""

    def __init__(self, program: str) -> None:
        super().__init__()
        self.program = program
        self.root = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="kv-shards-")))
        self.ports = free_ports()
        self.shards: list[list[int]] = []
        self.pids: list[int] = []

    def spawn(self, *words: str | Path, **env: str) -> "subprocess.Popen[str]":
        pipe = subprocess.PIPE
        process = subprocess.Popen(words, stdin=pipe, stdout=pipe, text=True, env=os.environ | env)
        self.enter_context(process)
        self.callback(process.kill)
        return process

    def kv(self, line: str) -> None:
        words = [self.program, *line.split()]
        done = subprocess.run(words, cwd=self.root, capture_output=True, text=True, check=False)
        if done.returncode:
            sys.exit(f"kv {line}: {done.stderr}")

    def admin(self, line: str) -> None:
        self.kv(f"cluster {line} --member 127.0.0.1:{self.shards[0][0]}")

    def start(self, shards: int, members: int) -> None:
        self.shards = [[] for _ in range(shards)]
        for member, ports in itertools.product(range(1, members + 1), self.shards):
            port, peer = next(self.ports), next(self.ports)
            how = f"join --member 127.0.0.1:{ports[0]}" if ports else "init"
            self.kv(f"{how} --dir {port} --id {member} --listen 127.0.0.1:{port} --peer-listen 127.0.0.1:{peer}")
            serve = [self.program, "serve", "--exit-with-stdin", "--dir", f"{self.root}/{port}"]
            self.pids.append(self.spawn(*serve, RUST_LOG="error").pid)
            ports.append(port)
        self.admin("create")
        for ports in self.shards[1:]:
            self.admin(f"add --group 127.0.0.1:{ports[0]}")

    def leader(self, shard: int) -> Connection:
        for port in self.shards[shard]:
            connection = self.enter_context(Connection(port))
            if connection.fields("SHARD STATUS")["leads"] == "1":
                return connection
        sys.exit("a shard has no leader: is the machine overloaded?")

    def cpu_seconds(self, work: Callable[[], object]) -> float:
        """The CPU time that all nodes use during `work`."""

        def total() -> float:
            # The clock that clock_getcpuclockid(3) returns for a process.
            return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

        before = total()
        work()
        return total() - before


class Library:
    """A client process, and the keys that only it uses."""

    def __init__(self, name: str, process: "subprocess.Popen[str]", keys: range) -> None:
        self.name, self.process, self.keys = name, process, keys
        self.written: dict[str, str] = {}
        self.call("connect")

    def call(self, line: str) -> str:
        assert self.process.stdout
        print(line, file=self.process.stdin, flush=True)
        return str(self.process.stdout.readline()).strip()

    def run(self, stop: threading.Event) -> bool:
        """Latency counts from the scheduled time, so a stall also delays the requests behind it."""
        latencies, calls, errors = [], [], []
        for due in ticks(CLIENT_RATE):
            line = key = f"key:{random.choice(self.keys)}"
            expected = self.written.get(key, VALUE)
            if random.getrandbits(1):
                self.written[key] = random.randbytes(len(VALUE) // 2).hex()
                line, expected = f"{key} {self.written[key]}", "OK"
            sent = time.monotonic()
            if (reply := self.call(line)) != expected:
                errors.append(reply)
            latencies.append((time.monotonic() - due) * 1000)
            calls.append((time.monotonic() - sent) * 1000)
            if stop.is_set():
                break
        latencies.sort()
        p50, p99, most = (latencies[(len(latencies) - 1) * part // 100] for part in (50, 99, 100))
        own = sorted(calls)[(len(calls) - 1) * 99 // 100]
        sys.stdout.write(
            f"  {self.name:10} {len(latencies):5} requests, p50 {p50:.1f} ms, p99 {p99:.1f} ms, "
            f"max {most:.1f} ms; p99 of the call alone {own:.1f} ms; {len(errors)} errors {' '.join(errors[:1])}\n"
        )
        return not errors


def start_libraries(cluster: Cluster, installed: Path) -> list[Library]:
    def find(pattern: str) -> Path:
        if not (found := list(installed.glob(pattern))):
            sys.exit(f"{installed} has no {pattern}: run `cargo xtask clients`, or give --clients")
        return max(found, key=os.path.getmtime)

    crate, rust = find("debug/build/redis/*/out/libredis-*.rlib"), cluster.root / "client"
    build = ["rustc", "--edition=2024", f"--extern=redis={crate}"]
    build += [f"-L{folder}" for folder in installed.glob("debug/build/*/*/out")]
    subprocess.run([*build, "-o", rust, HERE / "client.rs"], check=True)
    port, modules = str(cluster.shards[0][0]), str(find("*ioredis@*/node_modules"))
    processes = {
        "redis-py": cluster.spawn(find("*redis==*/bin") / "python", HERE / "client.py", port),
        "ioredis": cluster.spawn("node", HERE / "client.js", "ioredis", port, NODE_PATH=modules),
        "node-redis": cluster.spawn("node", HERE / "client.js", "redis", port, NODE_PATH=modules),
        "redis-rs": cluster.spawn(rust, port),
    }
    return [Library(*item, range(index, KEYS, 4)) for index, item in enumerate(processes.items())]


def measure_move(cluster: Cluster, installed: Path) -> None:
    cluster.start(shards=2, members=3)
    leader = cluster.leader(0)
    for first in range(0, KEYS, 1000):
        leader.write([f"key:{number}" for number in range(first, first + 1000)])
    libraries = start_libraries(cluster, installed)
    phases: dict[str, Callable[[], None]] = {
        "no move": partial(time.sleep, SECONDS),
        f"{KEYS} keys move to shard 2": partial(cluster.admin, "move --slots 0-16383 --to 2"),
        "and back": partial(cluster.admin, "move --slots 0-16383 --to 1"),
    }
    runs = []
    for name, work in phases.items():
        stop, start = threading.Event(), time.monotonic()
        with ThreadPoolExecutor(len(libraries)) as pool:
            runs += [pool.submit(library.run, stop) for library in libraries]
            try:
                cpu = cluster.cpu_seconds(work)
                print(f"{name}: {time.monotonic() - start:.1f} s, {cpu:.1f} s of CPU time on all nodes")
            finally:
                stop.set()
    if not all(run.result() for run in runs):
        sys.exit("a client saw an error or a wrong value")
    if cluster.leader(0).fields("SHARD STATUS")["keys"] != str(KEYS):
        sys.exit("the number of keys has changed")


def write_steadily(leader: Connection, keys: list[str]) -> None:
    # Independent clients are not in step.
    time.sleep(random.random() / PIPELINE_RATE)
    for _ in itertools.islice(ticks(PIPELINE_RATE), SECONDS * PIPELINE_RATE):
        leader.write(random.choices(keys, k=PIPELINE))


def own_keys(leader: Connection) -> list[str]:
    first, last = map(int, leader.fields("SHARD STATUS")["slots"].split("-"))
    keys = (f"key:{number}" for number in itertools.count())
    own = (key for key in keys if first <= binascii.crc_hqx(key.encode(), 0) % 16384 <= last)
    return list(itertools.islice(own, 10_000))


def measure_writes(cluster: Cluster, shards: int) -> None:
    cluster.start(shards, members=3)
    cluster.admin("balance")
    leaders = [cluster.leader(shard) for shard in range(shards)]
    keys = [own_keys(leader) for leader in leaders]
    with ThreadPoolExecutor(shards) as pool:
        times = [cluster.cpu_seconds(lambda: list(pool.map(write_steadily, leaders, keys))) for _ in range(3)]
    writes = shards * SECONDS * PIPELINE_RATE * PIPELINE
    least, median, most = sorted(seconds / writes * 1e6 for seconds in times)
    print(f"{shards} shards: {median:.1f} µs of CPU time per write on 3 nodes ({least:.1f} to {most:.1f})")


def measure_idle(cluster: Cluster, shards: int) -> None:
    cluster.start(shards, members=1)
    cluster.admin("balance")
    time.sleep(SECONDS)
    share = cluster.cpu_seconds(partial(time.sleep, SECONDS)) / SECONDS / shards
    print(f"{shards} idle shards of one node: {share:.2%} of a core for each node")


def count_instructions(program: str, kind: str, loads: list[tuple[int, int]]) -> int:
    """Counts on a group of one node, where no replication hides the cost of sharding."""
    with Cluster(program) as cluster:
        port, peer, counts = next(cluster.ports), next(cluster.ports), cluster.root / "counts"
        cluster.kv(f"init --dir n --id 1 --listen 127.0.0.1:{port} --peer-listen 127.0.0.1:{peer}")
        tool = ["valgrind", "-q", "--tool=callgrind", "--trace-children=yes", f"--callgrind-out-file={counts}"]
        serve = [program, "serve", "--exit-with-stdin", "--dir", f"{cluster.root}/n"]
        node = cluster.spawn(*tool, *serve, RUST_LOG="error")
        probe = f"redis-cli -e -p {port} DEL k".split()
        while subprocess.run(probe, capture_output=True, check=False).returncode:
            if node.poll() is not None:
                sys.exit("the node has ended under valgrind")
            time.sleep(0.5)
        if kind == "shard":
            cluster.kv(f"cluster create --member 127.0.0.1:{port}")
        for pipeline, count in loads:
            load = f"redis-benchmark -p {port} -t set -r 30000 -d 100 -c 50 -P {pipeline} -n {count}"
            subprocess.run(load.split(), capture_output=True, check=True)
        node.terminate()
        node.wait()
        return int(counts.read_text().split("totals:")[1])


def measure_instructions(program: str) -> None:
    """Subtracts a run that only starts and fills the map."""
    fill = (16, 64_000)
    base = {kind: count_instructions(program, kind, [fill]) for kind in ("plain", "shard")}
    for pipeline, count in [(16, 128_000), (1, 32_000)]:
        loads = [fill, (pipeline, count)]
        plain, shard = ((count_instructions(program, kind, loads) - base[kind]) / count for kind in base)
        print(f"pipeline {pipeline}: {plain:.0f} instructions per SET, {shard:.0f} on a shard")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", choices=["move", "writes", "idle", "instructions"])
    parser.add_argument("--kv", type=Path, default="target/release/kv", help="the program")
    parser.add_argument("--clients", type=Path, default="target/clients", help="the client libraries")
    parser.add_argument("--shards", type=int, nargs="+", default=[1, 8], help="for writes and idle")
    options = parser.parse_args()
    if not options.kv.is_file():
        parser.error(f"{options.kv} is missing: run `cargo build --release -p kv`, or give --kv")
    if not all(1 <= shards <= 64 for shards in options.shards):
        parser.error("a cluster has 1 to 64 shards")
    program = str(options.kv.resolve())
    if options.part == "instructions":
        measure_instructions(program)
        return
    if options.part == "move":
        with Cluster(program) as cluster:
            measure_move(cluster, options.clients.resolve())
        return
    for shards in options.shards:
        with Cluster(program) as cluster:
            (measure_writes if options.part == "writes" else measure_idle)(cluster, shards)


if __name__ == "__main__":
    main()
