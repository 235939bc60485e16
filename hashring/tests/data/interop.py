"""Prints where real clients and proxies put COUNT keys. interop.txt has 200.

    apt-get install default-jdk-headless libspymemcached-java nutcracker redis-server
    pip install cassandra-driver confluent-kafka kafka-python redis uhashring
    python3 interop.py 100000 > /tmp/interop.txt
    INTEROP=/tmp/interop.txt cargo test -p quorate-hashring interop
"""

import contextlib
import ctypes
import importlib.metadata
import pathlib
import random
import socket
import subprocess
import sys
import tempfile
import time

import redis
from cassandra.metadata import Murmur3Token
from cassandra.query import SimpleStatement
from kafka.partitioner.default import murmur2
from uhashring import HashRing

PARTITIONS = 1000
# With 25 equal servers, single-precision rounding costs each server four points.
WEIGHTS = {"equal": [1] * 25, "unequal": [1, 2, 3, 5, 7]}


def make_keys(count):
    chance = random.Random(1)
    # The last two lie exactly on a point of a ring.
    keys = ["{}", "a{}{b}", "{{a}}", "}a{", "{a}{b}", "127.0.0.1:11211-0", "127.0.0.2:11211-1"]
    while len(keys) < count:
        alphabet = chance.choice(["abcxyz:/0123456789", "abc019{}", "abc019{}éßж日本🦀"])
        keys.append("".join(chance.choices(alphabet, k=chance.randrange(34))) + str(len(keys)))
    return keys


def librdkafka(partitioner, keys):
    files = importlib.metadata.files("confluent-kafka")
    library = next(file for file in files if file.name.startswith("librdkafka"))
    function = ctypes.CDLL(str(library.locate()))[f"rd_kafka_msg_partitioner_{partitioner}"]
    return [function(None, key, ctypes.c_size_t(len(key)), PARTITIONS, None, None) for key in keys]


def composite(key):
    statement = SimpleStatement("")
    statement.routing_key = [key[:3], key[3:]]
    return statement.routing_key


def spymemcached(mode, servers, keys):
    source = pathlib.Path(__file__).with_name("Spy.java")
    command = ["java", "-cp", "/usr/share/java/spymemcached.jar", source, mode]
    command += [f"{name}:{weight}" for name, weight in servers.items()]
    return subprocess.check_output(command, input="\n".join(keys), encoding="utf-8").split()


def start(stack, command, path):
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
    stack.callback(process.kill)
    while not path.exists():
        assert process.poll() is None, command
        time.sleep(0.05)
    return redis.Redis(unix_socket_path=str(path), protocol=2, driver_info=None, socket_timeout=None)


def twemproxy(weights, keys):
    """Writes each key through the proxy, and looks which server has it."""
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        config, servers = f"pool:\n  listen: {folder}/proxy\n  redis: true\n  servers:\n", []
        for index, weight in enumerate(weights):
            path = folder / str(index)
            command = ["redis-server", "--port", "0", "--save", "", "--dir", folder, "--unixsocket", path]
            servers.append(start(stack, command, path))
            config += f"    - {path}:{weight} cache{index}\n"
        (folder / "config").write_text(config)
        with socket.create_server(("127.0.0.1", 0)) as free:
            statistics = str(free.getsockname()[1])
        command = ["nutcracker", "-c", folder / "config", "-a", "127.0.0.1", "-s", statistics, "-v", "3"]
        writes = start(stack, command, folder / "proxy").pipeline(transaction=False)
        for key in keys:
            writes.set(key, 1)
        writes.execute()
        owners = {key: index for index, server in enumerate(servers) for key in server.scan_iter(count=1000)}
        return [owners[key] for key in keys]


def main():
    texts = make_keys(int(sys.argv[1]))
    keys = [text.encode() for text in texts]
    columns = {
        "key": texts,
        "redis-py": [redis.crc.key_slot(key) for key in keys],
        "kafka-python": [(murmur2(key) & 0x7FFFFFFF) % PARTITIONS for key in keys],
        "librdkafka-murmur2": librdkafka("murmur2_random", keys),
        "librdkafka": librdkafka("consistent_random", keys),
        "cassandra": [Murmur3Token.hash_fn(key) for key in keys],
        "cassandra-composite": [Murmur3Token.hash_fn(composite(key)) for key in keys],
    }
    for name, weights in WEIGHTS.items():
        servers = {f"127.0.0.{index + 1}:11211": weight for index, weight in enumerate(weights)}
        ring = HashRing(servers, hash_fn="ketama")
        columns[f"uhashring-{name}"] = [list(servers).index(ring.get_node(text)) for text in texts]
        columns[f"spymemcached-{name}"] = spymemcached("plain", servers, texts)
        columns[f"spymemcached-weighted-{name}"] = spymemcached("weighted", servers, texts)
        columns[f"twemproxy-{name}"] = twemproxy(weights, keys)
    print(*columns)
    for row in zip(*columns.values(), strict=True):
        print(*row)


if __name__ == "__main__":
    main()
