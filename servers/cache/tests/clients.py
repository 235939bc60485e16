"""The default cache calls of redis-py and Django. The argument is the program `cache`."""

import contextlib
import subprocess
import sys
from collections.abc import Iterator

import redis
from django.conf import settings
from django.core.cache import cache


@contextlib.contextmanager
def node(*flags: str) -> Iterator[str]:
    """Runs a node during the block, and gives its address."""
    common = ["--exit-with-stdin", "--memory", "8MiB", "--listen", "127.0.0.1:0"]
    command = [sys.argv[1], "serve", "--cluster", "test", *common, *flags]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield process.stdout.readline().split()[-1].decode()


def check_redis_py(url: str) -> None:
    client = redis.from_url(url)
    pipeline = client.pipeline().incr("hits").expire("hits", 600).mget("hits", "none")
    assert pipeline.execute() == [1, True, [b"1", None]]
    with contextlib.suppress(redis.ResponseError):
        client.pipeline().incr("hits").lpush("unsupported", 1).execute()
    assert client.decr("hits") == 0


def check_django(url: str) -> None:
    backend = "django.core.cache.backends.redis.RedisCache"
    settings.configure(CACHES={"default": {"BACKEND": backend, "LOCATION": url}})
    pages = {f"page{number}": [number] for number in range(300)}
    assert cache.set_many(pages) == []
    assert cache.get_many(pages) == pages
    cache.delete_many(pages)
    assert cache.get_many(pages) == {}

    assert cache.get_or_set("count", 5) == 5
    assert not cache.add("count", 9)
    assert (cache.incr("count"), cache.decr("count", 2)) == (6, 4)
    assert cache.touch("count") and cache.touch("count", None)
    assert cache.incr_version("count") == 2
    cache.clear()
    assert not cache.has_key("count", version=2)


with node("--id", "1") as first, node("--id", "2", "--join", first) as second:
    check_redis_py(f"redis://{second}")
    check_django(f"redis://{second}")
