"""After a partition, cache returns the later write or a miss."""

from checks import ensure, retry, until
from network import between

from servers import Cache

KEYS = [f"key{number}" for number in range(90)]


def cut_and_overwrite(cluster: Cache, unreachable: list[int]) -> None:
    """Cuts node 1 off. Both sides then replace or delete values, or let them expire."""
    pairs = [word for key in KEYS for word in (key, "old")]
    retry("the keys are set", cluster.call, 3, "MSET", *pairs)
    cluster.network.set_faults(between([1], unreachable))
    until(
        "the cut is noticed", lambda: cluster.count_up(1) == len(cluster.nodes) - len(unreachable)
    )

    for number, key in enumerate(KEYS):
        changes = [("SET", key, "new"), ("DEL", key), ("SET", key, "new", "PX", 1)]
        retry("a key changes", cluster.call, 1 + number % 2, *changes[number % 3])


def has_old_value(cluster: Cache) -> bool:
    clients = map(cluster.client, cluster.nodes)
    return any(client.call("GET", key) == b"old" for client in clients for key in KEYS)


def heal(cluster: Cache) -> None:
    cluster.network.heal()
    cluster.await_ready()
    ensure(not retry("all keys are read", has_old_value, cluster), "an old value is back")


def node_is_cut_off(cluster: Cache) -> None:
    cut_and_overwrite(cluster, cluster.nodes[1:])
    heal(cluster)


def link_is_cut(cluster: Cache) -> None:
    """A third node reaches both sides, so old values go while the cut lasts."""
    cut_and_overwrite(cluster, [2])
    until("the invalidations have passed node 3", lambda: not has_old_value(cluster))
    heal(cluster)


def notes_overflow(cluster: Cache) -> None:
    """Node 1 takes more writes than it can note for the others."""
    cut_and_overwrite(cluster, cluster.nodes[1:])
    retry("many keys are set", cluster.call, 1, "MSET", *range(2000))
    heal(cluster)
    until("node 2 says why", lambda: "missed too many writes" in cluster.log(2))
