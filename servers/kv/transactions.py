"""Writes to a kv node over 50 connections: single requests, then transactions of four. `bench.sh` starts it."""

import selectors
import socket
import statistics
import sys
import time

CONNECTIONS = 50
VALUE = "v" * 64


def request(*words):
    parts = [f"${len(word)}\r\n{word}\r\n" for word in words]
    return f"*{len(words)}\r\n{''.join(parts)}".encode()


def batch(connection, window, is_transaction):
    """So many writes, and how many bytes answer them."""
    sets = [request("SET", f"key:{connection * 1000 + place}", VALUE) for place in range(4 if is_transaction else 1)]
    if not is_transaction:
        return sets[0] * window, len(b"+OK\r\n") * window
    writes = request("MULTI") + b"".join(sets) + request("EXEC")
    answer = b"+OK\r\n" + b"+QUEUED\r\n" * 4 + b"*4\r\n" + b"+OK\r\n" * 4
    return writes * window, len(answer) * window


def rate(port, window, is_transaction, seconds=2.0):
    """Writes or transactions a second, each connection with `window` in flight."""
    selector, done = selectors.DefaultSelector(), 0
    for number in range(CONNECTIONS):
        connection = socket.create_connection(("127.0.0.1", port))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        writes, answers = batch(number, window, is_transaction)
        connection.sendall(writes)
        selector.register(connection, selectors.EVENT_READ, [writes, answers, answers])
    start = time.monotonic()
    while (elapsed := time.monotonic() - start) < seconds:
        for key, _ in selector.select(seconds):
            writes, answers, missing = key.data
            heard = key.fileobj.recv(1 << 16)
            if heard.startswith(b"-") or not heard:
                sys.exit(f"transactions.py: the node says {heard[:80]!r}")
            key.data[2] = missing - len(heard)
            if key.data[2] == 0:
                done += window
                key.data[2] = answers
                key.fileobj.sendall(writes)
    for key in list(selector.get_map().values()):
        key.fileobj.close()
    return done / elapsed


port, runs = int(sys.argv[1]), int(sys.argv[2])
for window in (16, 1):
    # In turn, so that both meet the same machine.
    pairs = [(rate(port, window, False), rate(port, window, True)) for _ in range(runs)]
    single, transaction = (statistics.median(rates) for rates in zip(*pairs))
    print(
        f"{window} in flight on each of {CONNECTIONS} connections: {single:,.0f} writes, or {transaction:,.0f} transactions"
        f" of four; {transaction / single:.0%}"
    )
