"""Runs the servers on a kernel's network, and through power cuts. See docs/real-processes.md."""

import argparse
import os
import socket
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import cache_cases
import network_cases
import power_cases
import services
from network import HOME, Network

import servers

PROGRAMS = {
    "service": services.Service,
    "redb": services.Redb,
    "locks": services.Locks,
    "host": services.Host,
    "kv": servers.Kv,
    "shards": servers.Shards,
    "mesh": servers.Mesh,
    "cache": servers.Cache,
    "files": servers.Files,
}
# Each case, with its clusters in the short step and in the long one.
STEPS = {
    "network": [
        (
            network_cases.partitions,
            "kv-five-lease service-paxos",
            "service-five-tls redb locks host kv-paxos-tls shards files mesh-five",
        ),
        (network_cases.partitions_control, "mesh", "mesh-tls"),
        (network_cases.machines_are_off, "service-five", "service-five-paxos host"),
        (network_cases.follower_vanishes, "kv", "kv-paxos-tls"),
        (
            network_cases.names_fail,
            "service-tls kv-tls files mesh",
            "service-paxos host kv-password files-tls",
        ),
        (network_cases.firewall_forgets, "", "kv"),
        (network_cases.password_stays, "", "kv-password"),
        (network_cases.addresses_swap, "service", "host-tls kv-tls files mesh"),
        (network_cases.slow_link_is_ready, "", "service host kv files mesh"),
        (network_cases.packet_loss, "", "service kv files mesh"),
        (network_cases.slots_move, "", "shards-tls"),
        (network_cases.keepalive, "service cache", "kv mesh files"),
        (network_cases.descriptors_run_out, "", "service service-paxos host"),
        (network_cases.too_many_clients, "service", "host"),
        (cache_cases.node_is_cut_off, "cache", "cache-five"),
        (cache_cases.link_is_cut, "cache", "cache-five"),
        (cache_cases.notes_overflow, "cache-small", ""),
    ],
    "power-cuts": [
        (
            power_cases.cuts_in_procedures,
            "",
            "kv kv-paxos shards files service service-paxos redb host mesh",
        ),
        (
            power_cases.cuts_under_load,
            "kv files host service mesh",
            "kv-five-tls-lease kv-paxos shards service-paxos redb locks",
        ),
        (power_cases.cuts_control, "service", "kv"),
    ],
}
CASES = {case.__name__: case for rows in STEPS.values() for case, _, _ in rows}
# A request that takes longer counts as refused, and is repeated.
REQUEST_SECONDS = 5


def select(word: str) -> list[str]:
    """The runs that a word of the command line stands for, each as `CASE:CLUSTER`."""
    if rows := STEPS.get(word.removesuffix("-long")):
        column = 2 if word.endswith("-long") else 1
        return [f"{row[0].__name__}:{cluster}" for row in rows for cluster in row[column].split()]
    case, _, cluster = word.partition(":")
    program, *options = cluster.split("-")
    known = {"paxos", "tls", "five", "lease", "password", "small"}
    if case not in CASES or program not in PROGRAMS or not known.issuperset(options):
        raise argparse.ArgumentTypeError(
            f"the cases are {list(CASES)}, the programs {list(PROGRAMS)}, and their options {sorted(known)}"
        )
    return [word]


def run_inside(run: str) -> bool:
    name, _, words = run.partition(":")
    program, *options = words.split("-")
    case = CASES[name]
    os.umask(0o022)
    try:
        cluster = PROGRAMS[program](Network(), options)
        socket.setdefaulttimeout(REQUEST_SECONDS)
        # Power cuts record the founding too.
        if case.__module__ != power_cases.__name__:
            cluster.found()
            cluster.verify()
        print(case(cluster) or "")
        cluster.ensure_running()
    except Exception:  # noqa: BLE001 - the logs end with the namespace, so print them now.
        print(f"\n{traceback.format_exc(limit=-5)}")
        for log in sorted(HOME.glob("*.log")):
            print(f"{log.name}:", *log.read_text(errors="replace").splitlines()[-12:], sep="\n  ")
        return False
    return True


def run_isolated(run: str) -> bool:
    """Runs a case with a network, mounts and processes of its own, which all end with it."""
    user = ["--map-root-user"] if os.geteuid() else []
    namespaces = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    command = ["unshare", *user, *namespaces, sys.executable, "-Bu", __file__, "--inside", run]
    began = time.monotonic()
    done = subprocess.run(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    verdict = "FAILED" if done.returncode else "passed"
    print(
        f"   {verdict} {run} ({time.monotonic() - began:.0f} s) {done.stdout}".rstrip(), flush=True
    )
    return done.returncode == 0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("runs", nargs="+", type=select, metavar="STEP|CASE:CLUSTER")
    parser.add_argument("--jobs", type=int, default=4, help="cases that run at a time")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    runs = [run for selected in arguments.runs for run in selected]
    os.environ["PROGRAMS"] = str(Path(os.environ.get("PROGRAMS", "target/debug")).resolve())

    if arguments.inside:
        # An ordinary exit would wait for the name server's delayed answers.
        os._exit(0 if run_inside(runs[0]) else 1)
    with ThreadPoolExecutor(arguments.jobs) as pool:
        results = list(pool.map(run_isolated, runs))
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
