"""Power cuts of all machines of a cluster at once.

A case records one run of real processes. For each cut it rebuilds their files as they would
be at that point, starts the programs on them, and reads every write that was acknowledged.
"""

import collections
import contextlib
import copy
import os
import random
import shutil
import signal
from collections.abc import Iterator

import disk
from checks import Failure, ensure, must_lose
from cluster import ROOT, Cluster
from network import HOME, shell

LOAD = "load"
CHANGES = (disk.NEW_FILE, disk.RENAME, disk.UNLINK, disk.SYNC_BEGIN)


class Recording:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        for folder in "data", "salvaged":
            (ROOT / folder).mkdir(0o700)
        self.empty = disk.Disk(ROOT)
        self.events: list[disk.Event] = []

    @contextlib.contextmanager
    def record(self) -> Iterator[None]:
        """Founds the cluster, and records it until the block ends."""
        cluster = self.cluster
        cluster.recorder = disk.Recorder(ROOT)
        cluster.mark(disk.PHASE, "found")
        cluster.found()
        cluster.verify()
        yield
        cluster.stop(cluster.running, signal.SIGTERM)
        self.events = cluster.recorder.events()
        cluster.recorder = None

        # The trace has every change, and the programs have kept all their files private.
        self.disk_after(self.events).top.rebuild(HOME / "whole", "all")
        shell(f"diff -rq -x quorate.sock {HOME}/whole {ROOT}; rm -r {HOME}/whole")
        places = f"{ROOT}/* {ROOT}/data/* {ROOT}/salvaged/*"
        exposed = shell(f"find {places} -maxdepth 0 -perm /077 || true")
        ensure(not exposed, f"other users can read {exposed}")

    def disk_after(self, events: list[disk.Event]) -> disk.Disk:
        state = copy.deepcopy(self.empty)
        for event in events:
            state.apply(event)
        return state

    def start_of(self, phase: str) -> int:
        marks = (event for event in self.events if event.kind == disk.PHASE)
        return next(mark.index for mark in marks if mark.data.decode() == phase)

    def cut(self, index: int, survivors: str) -> None:
        """Cuts the power after this event, and brings the cluster back."""
        cluster = self.cluster
        past = self.events[: index + 1]

        def marks(kind: str) -> list[str]:
            return [event.data.decode() for event in past if event.kind == kind]

        shutil.rmtree(ROOT)
        self.disk_after(past).top.rebuild(ROOT, survivors)
        cluster.acknowledged = marks(disk.ACKNOWLEDGED)
        cluster.done = dict(text.split("\n", 1) for text in marks(disk.DONE))
        cluster.interrupted = next(
            (step for step in marks(disk.BEGUN) if step not in cluster.done), None
        )
        phase = marks(disk.PHASE)[-1]
        try:
            restart(cluster, phase)
        except Failure as failure:
            event = past[-1]
            failure.add_note(
                f"The cut was in {phase} ({cluster.interrupted or 'no command'}), after "
                f"{event.kind} {event.data[:120]!r}, and kept {survivors} of what was unsynced."
            )
            raise
        cluster.stop(cluster.running)


def restart(cluster: Cluster, phase: str) -> None:
    """In normal operation any majority has all writes. Otherwise the procedure is repeated."""
    if phase == LOAD:
        for group in cluster.groups():
            needed = len(group) // 2 + 1 if cluster.is_linearizable else len(group)
            for node in random.sample(group, needed):
                cluster.start(node)
        cluster.check_all()
        for node in set(cluster.nodes) - set(cluster.running):
            cluster.start(node)
    else:
        getattr(cluster, phase)()
        cluster.check_all()
    cluster.verify()


def rounds() -> range:
    return range(int(os.environ.get("CUTS", "1")))


def cuts_under_load(cluster: Cluster) -> str:
    """Cuts during writes, snapshots, a clean stop, and while a member catches up."""
    recording = Recording(cluster)
    count, size = cluster.load
    with recording.record():
        cluster.mark(disk.PHASE, LOAD)
        for _ in range(count):
            cluster.write(random.choice(cluster.nodes), size)
        cluster.stop([3], signal.SIGTERM)
        for _ in range(count):
            cluster.write(1, size)
        cluster.start(3)
        cluster.verify()

    events = recording.events[recording.start_of(LOAD) :]
    kinds = [
        ([disk.ACKNOWLEDGED], ["nothing"]),
        ([disk.SYNC_BEGIN], ["some"]),
        ([disk.RENAME, disk.UNLINK], disk.SURVIVORS),
    ]
    for _ in rounds():
        for after, survivors in kinds:
            event = random.choice([event for event in events if event.kind in after])
            recording.cut(event.index, random.choice(survivors))
    return f"{len(rounds()) * len(kinds)} cuts"


def cuts_control(cluster: Cluster) -> None:
    """Without its syncs, an acknowledged write must be found missing."""
    recording = Recording(cluster)
    with recording.record():
        cluster.mark(disk.PHASE, LOAD)
        cluster.write(1)
    start = recording.start_of(LOAD)
    recording.events[start:] = [
        event for event in recording.events[start:] if event.kind != disk.SYNC_END
    ]
    must_lose(lambda: recording.cut(len(recording.events), "nothing"))


def cuts_in_procedures(cluster: Cluster) -> str:
    """Cuts right after a backup, and during and after each command of each procedure."""
    recording = Recording(cluster)
    with recording.record():
        for procedure in cluster.procedures[1:]:
            # Node 1 is the source of the backup and of the recovery.
            for key in cluster.acknowledged:
                cluster.check(1, key)
            cluster.back_up()
            cluster.stop(cluster.running, signal.SIGTERM)
            cluster.mark(disk.PHASE, procedure)
            getattr(cluster, procedure)()
            cluster.verify()

    # A command makes few changes, so each stretch between two marks gets its own cut.
    stretches = collections.defaultdict(list)
    start = 0
    for event in recording.events:
        if event.kind in (disk.PHASE, disk.BEGUN, disk.DONE):
            start = event.index
        elif event.kind in CHANGES:
            stretches[start].append(event.index)

    cuts = [(recording.start_of(phase), "nothing") for phase in cluster.procedures[1:]]
    for _ in rounds():
        for indexes in stretches.values():
            cuts.append((random.choice(indexes), random.choice(disk.SURVIVORS)))
    for index, survivors in cuts:
        recording.cut(index, survivors)
    return f"{len(cuts)} cuts"
