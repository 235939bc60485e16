"""What people do with redis-py, with a group of kv: python3 everyday.py HOST:PORT..., the leader first."""

import sys
import time

import limits
import redis
import throttled
from redis.cluster import ClusterNode, RedisCluster

nodes = [address.split(":") for address in sys.argv[1:]]


def same(found, expected):
    assert found == expected, f"{found!r} is not {expected!r}"


def strings(client):
    # Clients of clusters want keys that are used together to have the same tag.
    client.flushall()
    same(client.set("{me}greeting", "hello"), True)
    same(client.get("{me}greeting"), "hello")
    same(client.set("{me}greeting", "again", nx=True), None)
    same(client.incrby("visits", 41) + client.incr("visits"), 83)
    same(client.mget("{me}greeting", "{me}none"), ["hello", None])
    client.set("{me}session", "token", ex=100)
    assert 98 <= client.ttl("{me}session") <= 100
    client.set("soon", "gone", px=30)
    time.sleep(0.05)
    same(client.get("soon"), None)
    same(sorted(client.scan_iter("*session")), ["{me}session"])
    same(client.delete("{me}session", "{me}greeting"), 2)


def pipelines(client):
    pipeline = client.pipeline(transaction=False)
    for number in range(500):
        pipeline.set(f"key:{number}", number)
    same(pipeline.execute(), [True] * 500)
    same(len(list(client.scan_iter("key:*", count=100))), 500)


def transactions(client):
    client.mset({"from": 100, "to": 0})

    def transfer(pipeline):
        left = int(pipeline.get("from")) - 30
        pipeline.multi()
        pipeline.set("from", left)
        pipeline.incrby("to", 30)

    same(client.transaction(transfer, "from"), [True, 30])
    same(client.mget("from", "to"), ["70", "30"])
    pipeline = client.pipeline()
    pipeline.watch("from")
    client.set("from", 0)
    pipeline.multi()
    pipeline.set("from", 1)
    try:
        pipeline.execute()
        raise AssertionError("a watched key was changed")
    except redis.WatchError:
        pass


def locks(client):
    lock = client.lock("lock", timeout=10)
    assert lock.acquire(blocking=False)
    assert not client.lock("lock", timeout=10).acquire(blocking=False)
    lock.extend(10)
    lock.reacquire()
    lock.release()
    same(client.exists("lock"), 0)


def scripts(client):
    add = client.register_script("return redis.call('hincrby', KEYS[1], ARGV[1], ARGV[2])")
    same([add(["cart"], ["apples", 2]) for _ in range(2)], [2, 4])


def messages(client):
    follower = redis.Redis(nodes[1][0], int(nodes[1][1]), decode_responses=True).pubsub()
    follower.subscribe("news", "__changes@now__:colour")
    heard = (message["data"] for message in follower.listen() if message["type"] == "message")
    assert next(heard).endswith(" current")
    client.publish("news", "hello")
    client.set("colour", "red")
    same(next(heard), "hello")
    assert next(heard).endswith(" set")
    follower.close()


def rate_limits():
    # Each allows five a day. A day may end among the eight requests.
    url = f"redis://{sys.argv[1]}"
    storage, five = limits.storage.storage_from_string(url), limits.parse("5/day")
    kinds = limits.strategies.FixedWindowRateLimiter, limits.strategies.SlidingWindowCounterRateLimiter
    tries = [lambda kind=kind: kind(storage).hit(five, kind.__name__) for kind in kinds]
    for kind in "fixed_window", "sliding_window", "token_bucket", "leaking_bucket", "gcra":
        limiter = throttled.Throttled(using=kind, quota=throttled.per_day(5, burst=5), store=throttled.RedisStore(server=url))
        tries.append(lambda limiter=limiter, kind=kind: not limiter.limit(kind).limited)
    for is_allowed in tries:
        day, found = time.time() // 86400, [is_allowed() for _ in range(8)]
        assert found == [True] * 5 + [False] * 3 or time.time() // 86400 != day, found


leader = redis.Redis(nodes[0][0], int(nodes[0][1]), decode_responses=True)
# Any node will do: it says where the leader is.
startup = [ClusterNode(host, int(port)) for host, port in nodes[1:]]
cluster = RedisCluster(startup_nodes=startup, decode_responses=True)
for client in leader, cluster:
    strings(client)
    pipelines(client)
    locks(client)
    scripts(client)
    messages(client)
transactions(leader)
rate_limits()
print(f"redis-py {redis.__version__}")
