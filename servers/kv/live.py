#!/usr/bin/env python3
"""Measures scripts beside single writes, and 10,000 watchers of one key beside those of redis-server. Needs Linux.

    servers/kv/live.py KV [PROTOCOL]

KV is the program; redis-benchmark and redis-server have to be on the path. All servers are started here, on loopback.
"""
import glob
import resource
import selectors
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack

RUNS, WATCHERS = 3, 10_000
SCRIPT = "local old = redis.call('get', KEYS[1]) redis.call('set', KEYS[1], ARGV[1]) return old and 1"


def call(port, *words):
    return subprocess.run(["redis-cli", "-p", str(port), *words], capture_output=True, text=True).stdout.strip()


def seconds_of(process):
    """The processor time of all its threads."""
    return sum(int(open(path).read().split()[0]) for path in glob.glob(f"/proc/{process.pid}/task/*/schedstat")) / 1e9


def scripts(port, nodes):
    digest, value = call(port, "SCRIPT", "LOAD", SCRIPT), "v" * 64
    requests = {
        "SET": ["SET", "key:__rand_int__", value],
        "a script": ["EVALSHA", digest, "1", "key:__rand_int__", value],
        "a script, all on one key": ["EVALSHA", digest, "1", "key", "__rand_int__" + value[12:]],
    }

    def measure(words, window, count):
        before = sum(map(seconds_of, nodes))
        options = f"-p {port} -r 100000 -c 50 -P {window} -n {count} --csv".split()
        report = subprocess.run(["redis-benchmark", *options, *words], capture_output=True, text=True, check=True).stdout
        return float(report.splitlines()[-1].split('"')[3]), (sum(map(seconds_of, nodes)) - before) / count

    for window, count in (16, 100_000), (1, 10_000):
        # In turn, so that all meet the same machine.
        runs = [[measure(words, window, count) for words in requests.values()] for _ in range(RUNS)]
        medians = [[statistics.median(figures) for figures in zip(*kind)] for kind in zip(*runs)]
        print(f"{window} in flight on each of 50 connections: per second; processor time of all nodes")
        for name, (rate, cost) in zip(requests, medians):
            print(f"  {name:26}{rate:10,.0f} {rate / medians[0][0]:5.0%} {cost * 1e6:7.1f} µs")


def watch(stack, port, channel, count):
    selector = stack.enter_context(selectors.DefaultSelector())
    for _ in range(count):
        watcher = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
        watcher.sendall(f"SUBSCRIBE {channel}\r\nPING\r\n".encode())
        heard = b""
        while b"pong" not in heard:
            heard += watcher.recv(4096) or sys.exit(f"live.py: a watcher was refused: {heard!r}")
        selector.register(watcher, selectors.EVENT_READ)
    return selector


def change(port, selector, servers, burst, rounds, pause=0):
    """So many changes come together, and every watcher hears them before the next. Returns the seconds of such a round, and the
    processor time of each server for a change."""
    with socket.create_connection(("127.0.0.1", port)) as writer, writer.makefile("rb") as replies:
        # The first round makes the buffers grow.
        for number in range(rounds + 1):
            if number == 1:
                start, before = time.monotonic(), [seconds_of(server) for server in servers]
            writer.sendall(b"SET watched value\r\n" * burst)
            assert replies.read(5 * burst) == b"+OK\r\n" * burst
            # A message has seven lines.
            missing = 7 * burst * len(selector.get_map())
            while missing:
                for key, _ in selector.select():
                    missing -= (key.fileobj.recv(1 << 17) or sys.exit("live.py: a watcher was cut off")).count(b"\n")
            time.sleep(pause)
        costs = [(seconds_of(server) - first) / rounds / burst * 1e3 for server, first in zip(servers, before)]
        return (time.monotonic() - start) / rounds, *costs


def watchers(ports, nodes, peer_port, peer):
    bursts = (1, 8), (100, 3), (500, 2)
    with ExitStack() as stack:
        selector = watch(stack, ports[1], "__changes@now__:watched", WATCHERS)
        watched = [change(ports[0], selector, nodes[:2], *burst) for burst in bursts]
    with ExitStack() as stack:
        selector = watch(stack, peer_port, "__keyspace@0__:watched", WATCHERS)
        theirs = [change(peer_port, selector, [peer], *burst) for burst in bursts]
    # At the same pace, as a leader also pays for its heartbeats.
    with selectors.DefaultSelector() as nobody:
        alone = [change(ports[0], nobody, nodes[:1], *burst, seconds) for burst, (seconds, *_) in zip(bursts, watched)]
    print(f"ms of processor time for a change that {WATCHERS:,} watchers hear")
    print("  together  leader without them    leader  follower  redis-server")
    for (burst, _), (_, without), (_, leader, follower), (_, redis) in zip(bursts, alone, watched, theirs):
        print(f"  {burst:8}{without:21.3f}{leader:10.3f}{follower:10.3f}{redis:14.3f}")


def main(kv, protocol="raft"):
    resource.setrlimit(resource.RLIMIT_NOFILE, (WATCHERS + 1000, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    with ExitStack() as taken:
        ports = [taken.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(7)]
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:

        def start(*words):
            process = stack.enter_context(subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(process.kill)
            return process

        nodes = []
        for node in range(3):
            verb = ["join", "--member", f"127.0.0.1:{ports[0]}"] if node else ["init", "--protocol", protocol]
            place = ["--id", str(node + 1), "--listen", f"127.0.0.1:{ports[node]}", "--peer-listen", f"127.0.0.1:{ports[node + 3]}"]
            subprocess.run([kv, *verb, "--dir", f"{directory}/{node}", *place], check=True, capture_output=True)
            nodes.append(start(kv, "serve", "--dir", f"{directory}/{node}"))
        while not (leaders := [node for node in range(3) if call(ports[node], "RAFT.STATUS").count(" Voter ") == 3
                               and call(ports[node], "SET", "key", "value") == "OK"]):
            time.sleep(0.1)
        order = [(leaders[0] + step) % 3 for step in range(3)]
        peer = start("redis-server", "--bind", "127.0.0.1", "--port", str(ports[6]), "--dir", directory, "--save", "",
                     "--maxclients", str(WATCHERS + 10), "--notify-keyspace-events", "KA")
        scripts(ports[order[0]], nodes)
        watchers([ports[node] for node in order], [nodes[node] for node in order], ports[6], peer)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
