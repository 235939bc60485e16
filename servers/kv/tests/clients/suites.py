"""Runs the test suites of redis-py and ioredis against a group of kv, and holds what fails against the reasons in suites.txt.

    unshare --net --map-root-user python3 suites.py KV REDIS_PY IOREDIS

REDIS_PY is the unpacked source package of redis-py 8.2.1, which this Python has installed with pytest, pytest-asyncio and
pytest-timeout. IOREDIS is a checkout of ioredis 6.0.0 after `npm install`. The suites empty whatever server they find at the usual
ports. So this runs only in a network of its own, where the group is all there is.
"""

import collections
import json
import os
import pathlib
import re
import socket
import subprocess
import sys
import tempfile
import time
import xml.etree.ElementTree as xml
from contextlib import ExitStack

import redis

HERE = pathlib.Path(__file__).resolve().parent
PYTHON_FILES = "commands scripting pubsub lock pipeline encoding keyspace_notifications asyncio/test_scripting asyncio/test_lock"
CLUSTER_FILES = "scripting pubsub lock"
NODE_FILES = "scripting pub_sub spub_ssub transaction watch-exec pipeline autopipelining hgetall scan_stream transformer"
# Most tests are for a client that knows nothing of clusters. It is pointed at the leader.
PLAIN_CLIENT = """
import pytest
@pytest.hookimpl(trylast=True)
def pytest_sessionstart(session):
    session.config.REDIS_INFO["cluster_enabled"] = False
"""


def start_group(kv, directory, stack):
    """Three nodes. The first one leads, at the port at which the suites expect a single server."""
    for node in range(3):
        place = ["--dir", f"{directory}/{node}", "--id", str(node + 1), "--listen", f"127.0.0.1:{(6379, 16379, 16380)[node]}"]
        verb = ["join", "--member", "127.0.0.1:6379"] if node else ["init"]
        subprocess.run([kv, *verb, *place, "--peer-listen", f"127.0.0.1:{9001 + node}"], check=True, capture_output=True)
        stack.callback(subprocess.Popen([kv, "serve", *place[:2]], stderr=subprocess.DEVNULL).kill)
    while str(redis.Redis().execute_command("RAFT.STATUS")).count(" Voter ") < 3:
        time.sleep(0.1)


def redis_py(source, directory, _):
    """Yields the name of each test that ran, and why it failed if it did."""
    pathlib.Path(directory, "plain_client.py").write_text(PLAIN_CLIENT)
    yield from pytest(source, directory, PYTHON_FILES, "onlycluster", ["-p", "plain_client"])
    yield from ((f"cluster {name}", failure) for name, failure in pytest(source, directory, CLUSTER_FILES, "onlynoncluster", []))


def pytest(source, directory, names, left_out, options):
    files = [f"tests/test_{name}.py" for name in names.split()]
    options += ["-q", "--timeout=30", "--tb=line", "--redis-cluster-nodes=3", f"--junitxml={directory}/py.xml"]
    options += ["--redis-mod-url=redis://localhost:6379", "-m", f"not {left_out} and not redismod and not replica"]
    environment = {**os.environ, "PYTHONPATH": directory}
    subprocess.run([sys.executable, "-m", "pytest", *options, *files], cwd=source, env=environment, stdout=sys.stderr)
    for case in xml.parse(f"{directory}/py.xml").iter("testcase"):
        if case.find("skipped") is None:
            failures = [part.get("message") for part in case if part.tag in ("failure", "error")]
            yield f"{case.get('classname').split('.')[1]} {case.get('name')}", failures[0] if failures else None


def ioredis(source, directory, commands):
    files = NODE_FILES.split() + [f"commands/{name}" for name in commands]
    files = [path for name in files if os.path.exists(f"{source}/{(path := f'test/functional/{name}.ts')}")]
    options = ["--reporter", "json", "--reporter-option", f"output={directory}/js.json", "test/helpers/global.ts"]
    environment = {**os.environ, "TS_NODE_TRANSPILE_ONLY": "true", "NODE_ENV": "test"}
    subprocess.run(["node_modules/.bin/mocha", *options, *files], cwd=source, env=environment, stdout=sys.stderr)
    report = json.loads(pathlib.Path(directory, "js.json").read_text())
    for case in report["passes"] + report["failures"]:
        yield case["fullTitle"], case["err"].get("message")


def main(kv, *sources):
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        sys.exit("suites.py: run it in a network of its own, with unshare --net")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    lines = [line.split(" | ") for line in (HERE / "suites.txt").read_text().splitlines() if line and line[0] != "#"]
    unexplained = 0
    for suite, source in zip((redis_py, ioredis), sources):
        with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
            start_group(os.path.abspath(kv), directory, stack)
            commands = sorted(name.decode() for name in redis.Redis().command_list())
            counts = collections.Counter()
            for name, failure in suite(source, directory, commands):
                text = " ".join(f"{suite.__name__} {name}: {failure}".split())
                reasons = (reason for pattern, reason in lines if re.search(pattern, text))
                reason = next(reasons, None) if failure else "passed"
                counts[reason or "no reason is known"] += 1
                unexplained += reason is None
                if failure:
                    print(f"{text[:200]}\n  {reason or 'NO REASON IS KNOWN'}")
        for reason, count in counts.most_common():
            print(f"{suite.__name__}: {count:4} {reason}")
    return unexplained > 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 4 else __doc__)
