"""What an operator does with the files in deploy/. `cargo xtask deploy` runs it.

PROGRAMS is the folder of the servers, and COMPOSE is docker-compose. Arguments select scenarios.
"""

import os
import re
import shutil
import signal
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatch
from functools import partial
from pathlib import Path
from subprocess import PIPE, STDOUT
from subprocess import run as run_process

from any_service import kubernetes_app, systemd
from engine import (
    DOCKERFILE,
    ROOT,
    SCRIPTS,
    Compose,
    Kubernetes,
    compose_file,
    output,
    run,
)

NODES = ["n1", "n2", "n3"]
# A debug build of cache takes seconds to build the ring of a large node.
VARIABLES = {"FILES_KEY_ID": "admin", "FILES_SECRET": "0123456789" * 4, "CACHE_MEMORY": "1MiB"}
REMOVE = {
    "kv": "kubectl exec kv-1 -- quorate-node cli RAFT.NODE REMOVE 1",
    "files": "kubectl exec files-1 -- files drain 1",
}


class Client:
    """Remembers the writes that were acknowledged."""

    def __init__(self, engine: Compose | Kubernetes, server: str) -> None:
        self.engine, self.server = engine, server
        self.keys: list[str] = []

    def call(self, name: str, key: str, value: str = "") -> str | None:
        """Writes the value if there is one, and else reads. None stands for an error."""
        node, port = self.engine.containers[name], self.engine.port(name)
        authority = f"{self.server}-ca.crt" if isinstance(self.engine, Kubernetes) else None
        words = ["--cacert", authority] if authority else []
        if self.server == "files":
            user = "{AWS_ACCESS_KEY_ID}:{AWS_SECRET_ACCESS_KEY}".format(**node.environment)
            words += ["-sf", "-u", user, "--aws-sigv4", "aws:amz:us-east-1:s3"]
            words += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
            url = f"{'https' if authority else 'http'}://{node.host}:{port}/bucket"
            if value:
                run("curl", *words, "-X", "PUT", url)
                # Large enough to be stored in a chunk.
                words += ["-X", "PUT", "--data-binary", value.ljust(20_000)]
            result = run("curl", *words, f"{url}/{key}")
        else:
            if authority:
                words += ["--tls", "-a", Path("kv-password").read_text().strip()]
            words += ["SET", key, value] if value else ["GET", key]
            result = run("redis-cli", "-e", "-h", node.host, "-p", port, *words)
        return None if result.returncode else result.stdout.decode().strip()

    def check(self) -> None:
        """Reads all earlier writes at a node that is ready, and adds one."""
        new = f"key{len(self.keys)}"

        def is_done_at(name: str) -> bool:
            for key in self.keys:
                if (value := self.call(name, key)) is None:
                    return False
                assert value == key.upper(), f"{key} is lost"
            return self.call(name, new, new.upper()) is not None

        ready = partial(filter, self.engine.is_ready, self.engine.containers)
        self.engine.until("reads and a write", lambda: any(map(is_done_at, ready())))
        self.keys.append(new)


def await_log(engine: Compose | Kubernetes, name: str, pattern: str) -> None:
    engine.until(
        f"{name} logs {pattern}", lambda: re.search(pattern, engine.containers[name].log())
    )


def lose(*volumes: str) -> None:
    for name in volumes:
        shutil.rmtree(name)
        Path(f"{name.removeprefix('data-')}.log").unlink()


def await_members(engine: Compose | Kubernetes, server: str) -> None:
    """Waits until the last container counts all as members, in kv and files as voters."""
    node = list(engine.containers.values())[-1]
    words = {"kv": ["quorate-node", "status"], "files": ["files", "status"]}.get(server)
    row = r"(?m)^ *\d+ .*\b(leader|follower|voter)\b" if words else r"(?m)^\d+ "
    words = words or ["redis-cli", "-h", node.host, "-p", engine.port(node.name), f"{server}.nodes"]

    def are_there() -> bool:
        return len(re.findall(row, node.execute(words).stdout.decode())) == len(engine.containers)

    engine.until("all are members", are_there)


def settle(client: Client) -> None:
    client.engine.await_ready(*client.engine.containers)
    await_members(client.engine, client.server)
    client.check()


def kubernetes(server: str) -> None:
    engine = Kubernetes(server)
    client = Client(engine, server)
    pods = [f"{server}-{it}" for it in range(engine.set["spec"]["replicas"])]
    first, second, third = pods
    bootstrap = f"kubectl exec {first} -- quorate-node bootstrap"

    print("install, while the other names do not resolve")
    engine.start(first)
    await_log(engine, first, "waiting to join")
    assert engine.stop(first) == [128 + signal.SIGTERM]
    engine.start(first)
    engine.until("the bootstrap", lambda: not engine.kubectl(bootstrap).returncode)
    engine.until("the start", lambda: engine.probe("startup", first))
    engine.start(second, third)
    settle(client)

    print("a renewal")
    renew(engine, server)

    print("a rolling update")
    pre_stop = engine.spec["lifecycle"]["preStop"]["exec"]["command"]
    for pod in reversed(pods):
        output(engine.containers[pod].execute(pre_stop))
        assert engine.stop(pod) == [0]
        client.check()
        if pod == third:
            refusal = engine.containers[first].execute(["quorate-node", "await-ok-to-stop", "0"])
            assert refusal.returncode and b"quorate-node: " in refusal.stderr
        engine.start(pod)
        engine.await_ready(pod)

    print("all pods crash, and one is back before the others")
    engine.stop(*pods, by=signal.SIGKILL)
    engine.start(third)
    engine.until("liveness without a majority", lambda: engine.probe("liveness", third))
    assert not engine.is_ready(third)
    os.kill(engine.containers[third].pid(2), signal.SIGSTOP)
    assert not engine.probe("liveness", third)
    os.kill(engine.containers[third].pid(2), signal.SIGCONT)
    engine.start(first, second)
    settle(client)

    print("the first pod loses its volume while the others are down")
    engine.stop(*pods)
    lose(f"data-{first}")
    engine.start(first)
    await_log(engine, first, "waiting to join")
    engine.start(second)
    engine.until("the start", lambda: engine.probe("startup", second))
    assert not engine.is_ready(first) and not engine.is_ready(second)
    engine.start(third)
    await_log(engine, first, "RAFT.NODE REMOVE 1|files drain 1")
    assert b"a second group" in engine.kubectl(bootstrap).stderr
    assert not engine.is_ready(first)
    client.check()
    engine.until("the removal", lambda: engine.kubectl(REMOVE[server]).returncode == 0)
    settle(client)
    backup = output(engine.kubectl(f"kubectl exec {first} -- quorate-node backup > FILE"))
    assert backup

    if server == "kv":
        print("a restore")
        engine.stop(*pods)
        lose(*(f"data-{pod}" for pod in pods))
        engine.start(*pods)
        restore = "kubectl exec -i kv-0 -- quorate-node restore --as successor < FILE"
        engine.until("the restore", lambda: not engine.kubectl(restore, backup).returncode)
        settle(client)
        print("a fourth pod comes and goes")
        engine.start("kv-3")
        settle(client)
        engine.stop("kv-3")
        remove = ["quorate-node", "cli", "RAFT.NODE", "REMOVE", "4"]
        engine.until("the removal", lambda: not engine.containers[first].execute(remove).returncode)
        lose("data-kv-3")
        settle(client)
        print("the only survivor is not among the first three pods")
        engine.start("kv-3")
        settle(client)
        line = "kubectl exec kv-2 -- kv recover --dir /data --as successor --accept-data-loss"
        recover(client, line, "kv-3")
    else:
        check = "kubectl exec files-1 -- files check"
        engine.until("three copies", lambda: engine.kubectl(check).returncode == 0)
        print("a restore")
        script = "cat >/tmp/b; files recover --dir /data --as successor --from /tmp/b"
        recover(client, f"kubectl exec -i files-2 -- sh -c '{script}' < FILE", third, backup)
        print("a majority is lost")
        recover(client, "kubectl exec files-2 -- files recover --dir /data --as successor", third)


def recover(client: Client, line: str, survivor: str, given: bytes = b"") -> None:
    """Loses all volumes but one. No empty pod may start a second group beside the survivor."""
    engine = client.engine
    assert isinstance(engine, Kubernetes)
    pods = list(engine.containers)
    empty = sorted(set(pods) - {survivor})
    bootstrap = f"kubectl exec {empty[0]} -- quorate-node bootstrap"
    # A recovery keeps only what the survivor has, and a restarted pod is ready once it has all.
    engine.stop(survivor)
    engine.start(survivor)
    engine.await_ready(survivor)
    engine.stop(*pods)
    lose(*(f"data-{pod}" for pod in empty))
    engine.start(*pods, HOLD="1")
    for pod in pods:
        await_log(engine, pod, "HOLD is set")
    refusal = f"{engine.containers[survivor].address} does not report an empty volume".encode()

    def is_refused_for_survivor() -> bool:
        result = engine.kubectl(bootstrap)
        assert result.returncode, "a second group beside a pod that is held"
        return refusal in result.stderr

    engine.until("the refusal", is_refused_for_survivor)
    output(engine.kubectl(line, given, at=survivor))
    engine.stop(*pods)
    engine.start(survivor, *empty)
    assert engine.kubectl(bootstrap).returncode, "a second group beside the recovered one"
    settle(client)


def renew(engine: Kubernetes, server: str) -> None:
    """The running pods get a new certificate of the same authority."""
    authority, certificate = (Path(f"secret-{server}-tls", it) for it in ["ca.crt", "tls.crt"])
    trusted, old = authority.read_text(), certificate.read_text()
    key = Path(f"{server}-ca.key").rename("elsewhere")
    assert b"run this in the folder" in engine.make_secrets("certify").stderr
    key.rename(f"{server}-ca.key")
    output(engine.make_secrets("certify"))
    assert authority.read_text() == trusted and certificate.read_text() != old
    # As Prometheus does: by address, with the name of the Service.
    verify = f"-CAfile {authority} -verify_hostname {server}.default.svc -verify_return_error"

    def is_served() -> bool:
        return all(
            certificate.read_bytes()
            in run(*f"openssl s_client {verify} {it.address}:9100".split(), input=b"").stdout
            for it in engine.containers.values()
        )

    engine.until("the new certificate", is_served)


def compose(server: str) -> None:
    engine = Compose(f"deploy/compose/{server}.yaml", VARIABLES)
    client = Client(engine, server)

    def is_shared(key: str) -> bool:
        client.call("n1", key, "value")
        return all(client.call(name, key) == "value" for name in NODES)

    if server == "mesh":
        print("the first node founds no mesh by itself")
        assert engine.run_once("n1", engine.services["n1"]["command"]) != 0
        init = re.search(r"run --rm n1 (.*)", (ROOT / "deploy/compose/mesh.yaml").read_text())
        assert init and engine.run_once("n1", init[1].split()) == 0
    for is_first in True, False:
        print("up" if is_first else "up again, with other addresses")
        engine.start(*reversed(NODES))
        settle(client)
        if server not in REMOVE:
            engine.until("a write reaches all nodes", partial(is_shared, str(is_first)))
        assert engine.stop(*NODES) == [0, 0, 0]
        if server == "cache":
            client.keys.clear()
    if server in REMOVE:
        print("the first node loses its volume while the others are down")
        lose("n1")
        engine.start("n1")
        await_log(engine, "n1", "waiting to join")
        engine.start("n2", "n3")
        await_log(engine, "n1", "RAFT.NODE REMOVE 1|files drain 1")
        assert not engine.is_ready("n1")
        remove = REMOVE[server].split(" -- ")[1].split()
        # Published ports are not modelled, so a redirect fails and only kv's leader can do it.
        others = [engine.containers[name] for name in NODES[1:]]
        engine.until("the removal", lambda: any(not it.execute(remove).returncode for it in others))
        settle(client)

        print("without TLS_DIR and INSECURE, the script starts nothing")
        unset = ["env", "-u", "INSECURE", "PASSWORD_FILE=/dev/null", "quorate-node", "serve"]
        refusal = engine.containers["n1"].execute(unset)
        assert refusal.returncode and b"set TLS_DIR, or INSECURE=1" in refusal.stderr
    if server == "kv":
        released = compose_file("servers/kv/compose.yaml", {})
        assert released["volumes"]["n1"]["name"] == "kv_n1"
        assert released["services"] == {
            n: {**it, "user": "0:0"} for n, it in engine.services.items()
        }


def context(_name: str) -> None:
    """Cargo finds the whole workspace in what .dockerignore leaves, and rustc each included file."""
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    rules = [line for line in lines if line and not line.startswith("#")]

    def matches(rule: str, parts: tuple[str, ...]) -> bool:
        if rule.startswith("**/"):
            return any(matches(rule[3:], parts[at:]) for at in range(len(parts)))
        pattern = rule.split("/")
        return len(pattern) <= len(parts) and all(map(fnmatch, parts, pattern))

    def is_sent(path: str) -> bool:
        last = [rule for rule in rules if matches(rule.lstrip("!"), Path(path).parts)][-1:]
        return not last or last[0].startswith("!")

    assert not any(map(is_sent, ["target/debug/kv", "examples/firmware/target/a", "ca.key"]))
    listed = output(run("git", "ls-files", "-co", "--exclude-standard", cwd=ROOT)).decode()
    for path in filter(is_sent, listed.splitlines()):
        if (ROOT / path).is_file():
            Path(path).parent.mkdir(parents=True, exist_ok=True)
            Path(path).symlink_to(ROOT / path)
    packages = re.findall(r"-p \w+", DOCKERFILE)
    tree = f"cargo tree --locked --offline -e no-dev --prefix none {' '.join(packages)}"
    folders = set(re.findall(r"\((/.*?)\)", output(run(*tree.split())).decode()))
    included = [
        os.path.normpath(source.parent / name)
        for folder in folders
        for source in Path(folder, "src").rglob("*.rs")
        for name in re.findall(r'(?:include\w*!\(\s*|#\[path = )"(.*?)"', source.read_text())
    ]
    assert any(path.endswith("prelude.lua") for path in included)
    for path in included + SCRIPTS:
        assert Path(path).exists(), f".dockerignore leaves out {path}"
    version = re.findall(r'rust-version = "(.*)"', Path("Cargo.toml").read_text())[0]
    assert f"FROM rust:{version}-" in DOCKERFILE


def password(_name: str) -> None:
    """`quorate-node cli` sends the password that the server reads. A stub stands for redis-cli."""
    stub = Path("redis-cli")
    stub.write_text('#!/bin/sh\nprintf %s "$REDISCLI_AUTH"\n')
    stub.chmod(0o755)
    Path("secret").write_text("\ufeff open sésame \t\r\n\r\n", encoding="utf-8")
    variables = "SERVER=kv HOST=kv PORT=1 PEER_PORT=2 SEEDS=kv:1 INSECURE=1 PASSWORD_FILE=secret"
    path = f"PATH={Path.cwd()}:{os.environ['PATH']}"
    sent = output(run("env", path, *variables.split(), ROOT / "deploy/quorate-node", "cli", "PING"))
    assert sent.decode() == " open sésame", sent


SCENARIOS = {
    "kubernetes-kv": kubernetes,
    "kubernetes-files": kubernetes,
    "kubernetes-app": kubernetes_app,
    "systemd": systemd,
    "context": context,
    "password": password,
    **{f"compose-{server}": compose for server in ["kv", "files", "mesh", "cache"]},
}


def isolate(name: str) -> bool:
    """Runs a scenario in namespaces of its own. All its processes end with it."""
    unshare = ["unshare", "-rnmp", "--mount-proc", "--kill-child"]
    script = [sys.executable, "-uB", Path(__file__).resolve(), "--inside", name]
    environment = {key: it for key, it in os.environ.items() if "proxy" not in key.lower()}
    with tempfile.TemporaryDirectory() as folder:
        options = {"cwd": folder, "env": environment, "stdout": PIPE, "stderr": STDOUT}
        result = run_process(unshare + script, check=False, text=True, **options)
        report = f"   {name}: {'FAILED' if result.returncode else 'passed'}"
        if result.returncode:
            for log in sorted(Path(folder).glob("*.log")):
                report += "\n".join([f"\n-- {log.name}", *log.read_text().splitlines()[-15:]])
            report += f"\n{result.stdout}"
    print(report, flush=True)
    return result.returncode == 0


if __name__ == "__main__":
    if sys.argv[1:2] == ["--inside"]:
        SCENARIOS[sys.argv[2]](sys.argv[2].split("-")[-1])
    else:
        with ThreadPoolExecutor(3) as pool:
            sys.exit(not all(list(pool.map(isolate, sys.argv[1:] or SCENARIOS))))
