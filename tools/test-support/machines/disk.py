"""Records what processes do to their files, and rebuilds the files as a power cut leaves them.

Only a sync makes a change durable: that of a file for its contents, and that of a folder
for its names. A sync covers the changes from before it began.
"""

import os
import random
import struct
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

# The kinds of events that record.c writes.
NEW_FILE, NEW_FOLDER, RENAME, UNLINK = "CDRU"
WRITE, ZEROS, TRUNCATE, SYNC_BEGIN, SYNC_END = "WZTBS"
# Those that the test adds: a phase begins, a command begins or succeeds, a write is answered.
PHASE, BEGUN, DONE, ACKNOWLEDGED = "PGMA"
# The kind, the inode, a number and the length of the data.
HEAD = struct.Struct("4q")
SECTOR_BYTES = 512
# Which of the unsynced changes survive a cut.
SURVIVORS = ("nothing", "some", "names", "removals")


@dataclass
class Event:
    index: int
    kind: str
    inode: int
    # An offset, a new length, or the thread that syncs.
    number: int
    data: bytes
    # The entries of one folder that the event sets or removes.
    names: dict[str, "Inode | None"] = field(default_factory=dict)


class Recorder:
    def __init__(self, root: Path) -> None:
        self.trace = root.with_name("trace")
        self.trace.touch()
        library = root.with_name("record.so")
        source = Path(__file__).with_name("record.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        self.environment = {"LD_PRELOAD": str(library), "ROOT": str(root), "TRACE": str(self.trace)}

    def mark(self, kind: str, text: str) -> None:
        data = text.encode()
        with open(self.trace, "ab", buffering=0) as trace:
            trace.write(HEAD.pack(ord(kind), 0, 0, len(data)) + data)

    def events(self) -> list[Event]:
        events: list[Event] = []
        with open(self.trace, "rb") as trace:
            while head := trace.read(HEAD.size):
                kind, inode, number, length = HEAD.unpack(head)
                events.append(Event(len(events), chr(kind), inode, number, trace.read(length)))
        return events


@dataclass(eq=False)
class Inode:
    is_folder: bool
    # The entries of a folder, as a running process sees them.
    names: dict[str, "Inode | None"] = field(default_factory=dict)
    changes: list[Event] = field(default_factory=list)
    # The changes before this index of the trace are durable.
    synced: int = 0

    def surviving(self, survivors: str) -> Iterator[Event]:
        for change in self.changes:
            is_data = change.kind in (WRITE, ZEROS)
            if change.index < self.synced or survivors == "all":
                yield change
            elif survivors == "some":
                yield from (part for part in sectors(change) if random.random() < 0.6)
            elif (
                survivors == "names"
                and not is_data
                or survivors == "removals"
                and change.kind in (UNLINK, TRUNCATE)
            ):
                yield change

    def rebuild(self, path: Path, survivors: str) -> None:
        changes = self.surviving(survivors)
        if not self.is_folder:
            rebuild_file(path, changes)
            return
        path.mkdir(0o700)
        names = {}
        for change in changes:
            names.update(change.names)
        for name, child in names.items():
            if child:
                child.rebuild(path / name, survivors)


def sectors(change: Event) -> Iterator[Event]:
    """The parts of a change that reach the disk independently."""
    if change.kind != WRITE:
        yield change
        return
    for boundary in range(-(change.number % SECTOR_BYTES), len(change.data), SECTOR_BYTES):
        start = max(boundary, 0)
        yield replace(
            change, number=change.number + start, data=change.data[start : boundary + SECTOR_BYTES]
        )


def rebuild_file(path: Path, changes: Iterator[Event]) -> None:
    path.touch(0o600)
    with open(path, "r+b", buffering=0) as file:
        for change in changes:
            if change.kind == TRUNCATE:
                file.truncate(change.number)
            elif change.kind == WRITE:
                os.pwrite(file.fileno(), change.data, change.number)
            else:
                (length,) = struct.unpack("q", change.data)
                if change.number >= file.seek(0, os.SEEK_END):
                    file.truncate(change.number + length)
                else:
                    os.pwrite(file.fileno(), bytes(length), change.number)


class Disk:
    """The files below `root`. The folders that exist at its creation count as durable."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.top = Inode(is_folder=True)
        self.inodes = {root.stat().st_ino: self.top}
        # Where each thread's latest sync began.
        self.syncs: dict[int, int] = {}
        for folder in root.iterdir():
            self.apply(Event(-1, NEW_FOLDER, folder.stat().st_ino, 0, bytes(folder)))

    def find(self, path: bytes) -> tuple[Inode, str]:
        *folders, name = os.path.relpath(path.decode(), self.root).split("/")
        parent = self.top
        for folder in folders:
            parent = parent.names[folder]
        return parent, name

    def link(self, event: Event, entries: dict[bytes, Inode | None]) -> None:
        """Changes names. Those of one folder change atomically."""
        by_folder: dict[Inode, dict[str, Inode | None]] = {}
        for path, inode in entries.items():
            parent, name = self.find(path)
            by_folder.setdefault(parent, {})[name] = inode
        for parent, names in by_folder.items():
            parent.names.update(names)
            parent.changes.append(replace(event, names=names))

    def apply(self, event: Event) -> None:
        if event.kind in (NEW_FILE, NEW_FOLDER):
            self.inodes[event.inode] = Inode(event.kind == NEW_FOLDER)
            self.link(event, {event.data: self.inodes[event.inode]})
        elif event.kind == UNLINK:
            self.link(event, {event.data: None})
        elif event.kind == RENAME:
            old, new = event.data.split(b"\n")
            parent, name = self.find(old)
            self.link(event, {old: None, new: parent.names[name]})
        elif event.kind in (WRITE, ZEROS, TRUNCATE):
            self.inodes[event.inode].changes.append(event)
        elif event.kind == SYNC_BEGIN:
            self.syncs[event.number] = event.index
        elif event.kind == SYNC_END:
            inode = self.inodes[event.inode]
            inode.synced = max(inode.synced, self.syncs[event.number])
