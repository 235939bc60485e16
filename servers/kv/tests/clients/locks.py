"""Contends for a lock of redis-py until the standard input is closed: kv storm --guest 'python3 locks.py'.

It prints `held LIBRARY FROM UNTIL` for each time in which a client could count on the lock, in microseconds.
"""

import random
import sys
import threading
import time

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError

# Longer than an election, so that locks outlive their leaders.
SECONDS = 2
is_over, has_held, failures = threading.Event(), threading.Event(), []
threading.excepthook = lambda failure: failures.append(failure.exc_value)


def hold(client):
    lock, asked = client.lock("lock:redis-py", timeout=SECONDS), time.monotonic()
    if not lock.acquire(blocking=False):
        return
    start, until = time.monotonic(), asked + SECONDS
    try:
        time.sleep(random.choice([0.01] * 8 + [0.3, 1]))
        asked = time.monotonic()
        lock.reacquire()
        until = asked + SECONDS
        time.sleep(0.01)
    finally:
        sys.stdout.write(f"held redis-py {start * 1e6:.0f} {min(until, time.monotonic()) * 1e6:.0f}\n")
        sys.stdout.flush()
    lock.release()
    has_held.set()


def contend():
    client = None
    while not (is_over.is_set() and has_held.is_set()):
        try:
            nodes = [ClusterNode(host, int(port)) for host, port in (address.split(":") for address in sys.argv[1:])]
            client = client or RedisCluster(startup_nodes=nodes, socket_timeout=SECONDS, dynamic_startup_nodes=False)
            hold(client)
        except (RedisError, RedisClusterException):
            pass
        time.sleep(random.uniform(0, 0.1))


threads = [threading.Thread(target=contend, daemon=True) for _ in range(3)]
for thread in threads:
    thread.start()
sys.stdin.read()
is_over.set()
for thread in threads:
    thread.join()
sys.exit(repr(failures[0]) if failures else 0)
