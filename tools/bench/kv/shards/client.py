"""Sends each input line through redis-py's cluster client, and prints the reply: client.py PORT."""

import importlib
import sys

# Only the virtual environment that runs this has the library, so mypy must not look for it.
redis = importlib.import_module("redis")
client = redis.RedisCluster(host="127.0.0.1", port=int(sys.argv[1]))
for line in sys.stdin:
    key, *value = line.split()
    try:
        reply = client.set(key, value[0]) and b"OK" if value else client.get(key)
        print((reply or b"null").decode(), flush=True)
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        print(repr(error), flush=True)
