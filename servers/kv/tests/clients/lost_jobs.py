"""Counts the acknowledged jobs that queue libraries lose while leaders are killed. See servers/kv/docs/lost-jobs.md."""

import argparse
import os
import pathlib
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass

from servers import Kv, Network, Process, RedisWithSentinel, Shards, ask, wait_for

HERE = pathlib.Path(__file__).resolve().parent
# The items of lists and sorted sets and the fields of hashes, at one moment.
ITEMS = """
local items, ranges = {}, {list = 'LRANGE', zset = 'ZRANGE'}
for index, key in ipairs(KEYS) do
  local range = ranges[redis.call('TYPE', key).ok]
  items[index] = range and redis.call(range, key, 0, -1) or redis.call('HKEYS', key)
end
return items
"""


@dataclass
class Library:
    producer: str
    worker: str
    # The keys of jobs that will run soon, and those that hold the numbers of jobs that wait for a long timeout.
    queued: str
    held: str = ""
    # Its worker drops a job whose pop is not answered.
    drops: bool = False
    # Such a job returns only when its worker ends.
    needs_restart: bool = False


CELERY = ("python -m with_celery", "python -m celery -A with_celery worker --concurrency 1")
BULLMQ = ("node with_bullmq.js", "node with_bullmq.js worker")
BULLMQ_KEYS = "bull:jobs:wait bull:jobs:active bull:jobs:delayed bull:jobs:prioritized"
LIBRARIES = {
    "list": Library("python -m with_list", "", "", "list"),
    "celery": Library(*CELERY, "celery:celery celery:unacked", drops=True),
    "celery-atomic": Library(*CELERY, "celery-atomic:celery celery-atomic:unacked"),
    "rq": Library(
        "python -m with_rq",
        "python -m rq.cli worker --config with_rq --quiet --maintenance-interval 10 --worker-ttl 20",
        "rq:queue:default",
        "rq:queue:default:intermediate rq:wip:default",
    ),
    "bullmq": Library(*BULLMQ, BULLMQ_KEYS),
    "bullmq-shards": Library(*BULLMQ, BULLMQ_KEYS.replace("bull", "{bull}")),
    "dramatiq": Library(
        "python -m with_dramatiq",
        "python -m dramatiq with_dramatiq --processes 1 --threads 2",
        "dramatiq:default.msgs dramatiq:default.DQ.msgs",
        needs_restart=True,
    ),
    "huey": Library("python -m with_huey", "python -m huey.bin.huey_consumer with_huey.huey -q", "huey.redis.jobs", drops=True),
    "channels": Library("python -m with_channels", "python -m with_channels worker", "asgijobs", drops=True),
}


class Application:
    """The producer and the worker of one library."""

    def __init__(self, stack, home, name, group, rate):
        self.name, self.library, self.home, self.restarts = name, LIBRARIES[name], home / name, 0
        self.client = group.client()
        self.home.mkdir()
        self.done, self.done_at = 0, time.monotonic()
        settings = {"NAME": name, "RATE": str(rate), "SENTINELS": " ".join(map(str, group.sentinels))}
        settings |= {"PYTHONPATH": f"{HERE / 'queues'}:{HERE.parents[1]}", "PYTHONDONTWRITEBYTECODE": "1"}
        paths = {"python": sys.executable, "with_bullmq.js": HERE / "queues/with_bullmq.js"}

        def start(role, command):
            words = [paths.get(word, word) for word in command.split()]
            return words and Process(stack, self.home / f"{role}.log", words, cwd=self.home, env=os.environ | settings)

        self.worker, self.producer = start("worker", self.library.worker), start("producer", self.library.producer)

    def supervise(self):
        """Restarts a worker that has ended or hangs, and a producer whose first checks an election has spoilt."""
        if self.worker and time.monotonic() > self.done_at + 60:
            done = len(self.numbers("done"))
            if done == self.done and not self.outcome():
                self.worker.kill()
            self.done, self.done_at = done, time.monotonic()
        if self.worker and self.worker.child.poll() is not None:
            self.restarts += 1
            self.worker.start()
        if self.producer.child.poll() and not self.numbers("acknowledged"):
            self.producer.start()

    def numbers(self, file):
        path = self.home / file
        return path.read_text().split() if path.exists() else []

    def progress(self):
        return len(self.numbers("acknowledged")), len(self.numbers("done" if self.worker else "acknowledged"))

    def has_worked_since(self, progress):
        return all(now >= before + 10 for now, before in zip(self.progress(), progress))

    def outcome(self):
        """The acknowledged jobs that are held and those that are lost, or None while jobs are queued."""
        queued, held = self.library.queued.split(), self.library.held.split()
        items = self.client.eval(ITEMS, len(queued + held), *queued, *held)
        # A job is done before it leaves the server, so the file is read second.
        missing = set(self.numbers("acknowledged")) - set(self.numbers("done"))
        if missing and any(items[: len(queued)]):
            return None
        kept = {item.split(":")[0] for key in items[len(queued) :] for item in key}
        return missing & kept, missing - kept


def run(arguments, stack, home):
    def wait_for_all(what, condition):
        def look():
            for application in applications:
                application.supervise()
            values = [condition(application) for application in applications]
            return all(values) and values

        return wait_for(what, look)

    def let_work():
        before = {application: application.progress() for application in applications}
        wait_for_all("jobs to run", lambda it: it.has_worked_since(before[it]))

    network = Network() if arguments.partition else None
    if arguments.server == "redis":
        group = RedisWithSentinel(stack, home, network)
    elif arguments.libraries == ["bullmq-shards"]:
        group = Shards(stack, home, arguments.server, arguments.protocol, "bull")
    else:
        group = Kv(stack, home, arguments.server, network, arguments.protocol, options=["--forward"] * arguments.forward)
    applications = [Application(stack, home, name, group, arguments.rate) for name in arguments.libraries]
    let_work()
    for _ in range(arguments.kills):
        group.fail_over(network)
        let_work()
    for application in applications:
        (application.home / "stop").touch()
        if application.library.needs_restart:
            application.worker.kill()
            application.worker.start()
    wait_for_all("the producers to end", lambda it: it.producer.child.poll() == 0)
    if arguments.plant_loss:
        wait_for("the planted loss", lambda: applications[0].client.delete("list") >= 0)
    wait_for_all("empty queues", Application.outcome)
    end = time.monotonic() + arguments.linger
    wait_for_all("the last jobs", lambda _: time.monotonic() >= end)
    outcomes = wait_for_all("empty queues", Application.outcome)

    # A busy machine causes elections of its own.
    elections = max(arguments.kills, wait_for("the term", lambda: ask(group.ports[0], "INFO")).get("raft_term", 0))
    print("library        acknowledged   lost   held  repeated  worker exits")
    has_failed = False
    for it, (held, lost) in zip(applications, outcomes):
        done = it.numbers("done")
        print(f"{it.name:14} {it.progress()[0]:12} {len(lost):6} {len(held):6} {len(done) - len(set(done)):9} {it.restarts:13}")
        has_failed |= len(lost) > (elections if it.library.drops else 0)
    return "acknowledged jobs were lost" if has_failed else None


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", help="the path of kv, or `redis`")
    parser.add_argument("--libraries", nargs="+", choices=LIBRARIES, default=[name for name in LIBRARIES if name != "bullmq-shards"])
    parser.add_argument("--protocol", choices=["raft", "paxos"], default="raft")
    parser.add_argument("--forward", action="store_true", help="start kv with --forward")
    parser.add_argument("--kills", type=int, default=10)
    parser.add_argument("--rate", type=float, default=10, help="the most jobs that each producer sends in a second")
    parser.add_argument("--partition", action="store_true", help="cut replication for half a second before each kill")
    parser.add_argument("--linger", type=float, default=120, help="seconds that held jobs get to run at the end")
    parser.add_argument("--plant-loss", action="store_true", help="delete the items of `list`, which has to fail the run")
    parser.add_argument("--keep", type=pathlib.Path, help="an empty directory in which data and logs stay")
    arguments = parser.parse_args()
    if "bullmq-shards" in arguments.libraries and (len(arguments.libraries) > 1 or arguments.server == "redis" or arguments.partition):
        parser.error("bullmq-shards runs alone, with kv and without --partition")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with ExitStack() as stack:
        home = pathlib.Path(arguments.keep or stack.enter_context(tempfile.TemporaryDirectory())).resolve()
        try:
            return run(arguments, stack, home)
        except TimeoutError:
            for log in sorted(home.rglob("*.log")):
                print(f"--- {log}\n{log.read_text(errors='replace')[-1500:]}", file=sys.stderr)
            raise


if __name__ == "__main__":
    sys.exit(main())
