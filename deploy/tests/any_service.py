"""The scenarios for the files that run any service on the drivers. They run service-kv."""

import os
import re
import shlex
import shutil
import signal
import subprocess
from configparser import ConfigParser
from pathlib import Path

from engine import ROOT, SECONDS_MAX, Container, Engine, Kubernetes, output, run


class Writes:
    """Remembers the writes that were acknowledged."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.keys: list[str] = []

    def check(self, address: str) -> None:
        """Reads all earlier writes, finds no other, and adds one."""
        url, new = f"http://{address}:8001/keys", f"key{len(self.keys):02}"
        self.engine.until("a write", lambda: succeeds("-X", "PUT", "-d", new, f"{url}/{new}"))
        self.keys.append(new)
        self.engine.until("a read", lambda: succeeds("-o", "keys", url))
        assert re.findall(r"key\d+", Path("keys").read_text()) == self.keys


def succeeds(*words: str) -> bool:
    return run("curl", "-sf", *words).returncode == 0


def kubernetes_app(_name: str) -> None:
    engine = Kubernetes("app", "service-kv")
    writes = Writes(engine)
    pods = first, second, third = ["app-1", "app-2", "app-3"]
    pre_stop = engine.spec["lifecycle"]["preStop"]["exec"]["command"]
    await_ok_to_stop = ["quorate-service", "await-ok-to-stop", "/data", "0"]

    def insist(line: str, at: str = "") -> None:
        engine.until(line, lambda: not engine.kubectl(line, at=at).returncode)

    def add(pod: str) -> None:
        number = pod[-1]
        insist(f"kubectl exec app-1 -- quorate /data add {number} {pod}.app-peers.default.svc:7001")

    def await_waiting(pod: str) -> None:
        engine.until("the start", lambda: engine.probe("startup", pod))
        assert engine.probe("liveness", pod) and not engine.is_ready(pod)

    print("install")
    engine.start(*pods)
    for pod in pods:
        await_waiting(pod)
    insist("kubectl exec app-1 -- quorate /data create")
    add(second)
    add(third)
    writes.check(engine.containers[third].address)

    print("a rolling update")
    for pod in reversed(pods):
        output(engine.containers[pod].execute(pre_stop))
        assert engine.stop(pod) == [0]
        if pod == third:
            # A node that is only marked for maintenance still counts for the majority.
            needed = engine.containers[first]
            output(needed.execute(["quorate", "/data", "maintenance"]))
            refusal = needed.execute(await_ok_to_stop)
            assert refusal.returncode and b"gave up: this node is marked" in refusal.stderr
            output(needed.execute(["quorate", "/data", "maintenance", "--end"]))
        engine.start(pod)
        engine.await_ready(pod)
        writes.check(engine.containers[pod].address)

    print("a process hangs")
    os.kill(engine.containers[third].pid(2), signal.SIGSTOP)
    assert not engine.probe("liveness", third)
    os.kill(engine.containers[third].pid(2), signal.SIGCONT)

    print("a pod loses its volume")
    engine.stop(second, by=signal.SIGKILL)
    shutil.rmtree(f"data-{second}")
    engine.start(second)
    engine.await_ready(second)
    writes.check(engine.containers[second].address)

    print("the scheduled backup replaces the oldest of 24")
    backups = Path(f"backups-{first}")
    old = [backups / f"2020-01-01T{hour:02}0000Z.backup" for hour in range(24)]
    saved = output(engine.containers[first].execute(["quorate", "/data", "backup", "-"]))
    for file in old:
        file.write_bytes(saved)
        os.utime(file, (0, 0))
    sidecar = engine.start_sidecar(first)
    engine.until("the backup", lambda: not old[0].exists())
    assert sorted(backups.glob("*.backup")) == [*old[1:], backups / (backups / "latest").readlink()]
    engine.stop(sidecar.name)

    def lose_all_data(maintenance: str) -> None:
        engine.stop(*pods, by=signal.SIGKILL)
        for pod in pods:
            shutil.rmtree(f"data-{pod}")
        engine.start(*pods, QUORATE_MAINTENANCE=maintenance)

    def good_backups() -> tuple[list[Path], Path]:
        return sorted(backups.glob("*.backup")), (backups / "latest").readlink()

    print("all data is lost, and the empty cluster of a `bootstrap` list displaces no backup")
    members = ",".join(f"{pod[-1]}={pod}.app-peers.default.svc:7001" for pod in pods)
    position = engine.spec["args"].index("--wait")
    engine.spec["args"][position : position + 1] = ["--bootstrap", members]
    lose_all_data(maintenance="0")
    engine.await_ready(*pods)
    kept = good_backups()
    back_up = ["quorate-service", "backup", "/data", "/backups", "1"]
    failed = engine.containers[first].execute(back_up)
    assert failed.returncode and b"To adopt it" in failed.stderr and good_backups() == kept
    assert len(list(backups.glob("*/*.backup"))) == 1

    print("in maintenance, a backup fails and changes no file")
    lose_all_data(maintenance="1")
    for pod in pods:
        await_maintenance(engine, engine.containers[pod])
        await_waiting(pod)
    output(engine.containers[first].execute(await_ok_to_stop))
    files = sorted(backups.rglob("*"))
    failed = engine.containers[first].execute(back_up)
    assert failed.returncode and sorted(backups.rglob("*")) == files

    print("a restore, whose cluster takes the folder over")
    output(engine.kubectl("kubectl exec app-1 -- quorate /backups/latest check"))
    chosen = output(engine.kubectl("kubectl exec app-1 -- cat /backups/latest > FILE"))
    copy = "kubectl exec -i app-1 -- sh -c 'cat > /backups/chosen' < FILE"
    restore = "kubectl exec app-1 -- quorate /data restore /backups/chosen --as successor"
    for pod in pods:
        output(engine.kubectl(copy, chosen, at=pod))
        output(engine.kubectl(restore, at=pod))
    engine.await_ready(*pods)
    writes.check(engine.containers[third].address)
    output(engine.containers[first].execute(back_up))
    (newest,) = backups.glob("*.backup")
    assert writes.keys[-1].encode() in newest.read_bytes()


def await_maintenance(engine: Engine, container: Container) -> None:
    def is_held() -> bool:
        return b"is in maintenance" in container.execute(["quorate", "/data", "status"]).stderr

    engine.until("the maintenance", is_held)


def commands(unit: str, instance: str) -> dict[str, list[str]]:
    """The command lines of a unit, with the example of its variable."""
    text = (ROOT / "deploy/systemd" / unit).read_text()
    options = "".join(re.findall(r"OPTIONS=(.*)", text))
    parser = ConfigParser(interpolation=None)
    parser.read_string(text.replace("%i", instance).replace("$OPTIONS", options))
    service = parser["Service"]
    Path("/var/lib", service["StateDirectory"]).mkdir()
    lines = {key: line for key, line in service.items() if key.startswith("exec")}
    return {key: shlex.split(line.removeprefix("-")) for key, line in lines.items()}


def check_restarts(path: str) -> None:
    """A unit tries to start for ten minutes, and gives up even if each start takes a minute."""
    unit = ConfigParser(interpolation=None)
    unit.read(ROOT / path)
    starts, pause = unit.getint("Unit", "StartLimitBurst"), unit.getint("Service", "RestartSec")
    window = 3600 * int(unit["Unit"]["StartLimitIntervalSec"].removesuffix("h"))
    assert starts * pause >= 600 and starts * (pause + 60) < window, path


def systemd(_name: str) -> None:
    """systemd reads the units, and their commands run as processes."""
    engine = Engine()
    programs = Path(os.environ["PROGRAMS"])
    Path("bin").mkdir()
    Path("bin/app").symlink_to(programs / "service-kv")
    Path("bin/quorate").symlink_to(programs / "quorate")
    Path("bin/quorate-service").symlink_to(ROOT / "deploy/quorate-service")
    output(run("sh", "-ec", "mount --bind bin /usr/local/bin; mount -t tmpfs lib /var/lib"))
    os.environ["PATH"] = "/usr/local/bin:/usr/bin:/bin"

    os.environ["SYSTEMD_UNIT_PATH"] = f"{ROOT}/deploy/systemd:"
    units = ["quorate@app.service", "quorate-backup@app.service", "quorate-backup@app.timer"]
    verified = run("systemd-analyze", "verify", *units)
    # A setting that is wrong is only a warning.
    assert not verified.returncode and b"quorate" not in verified.stderr, verified
    check_restarts("deploy/systemd/quorate@.service")
    check_restarts("servers/kv/kv@.service")

    node, backup = commands("quorate@.service", "app"), commands("quorate-backup@.service", "app")
    process = subprocess.Popen(node["execstart"])
    engine.until("create", lambda: not run("quorate", "/var/lib/app", "create").returncode)
    Writes(engine).check("127.0.0.1")
    output(run(*backup["execstartpre"]))
    output(run(*backup["execstart"]))
    assert b"key00" in Path("/var/lib/app-backups/latest").read_bytes()

    # The only member may never be stopped. systemd also runs the command after a crash.
    assert b"gave up" in run(*node["execstop"][:-1], "0").stderr
    process.kill()
    process.wait(SECONDS_MAX)
    output(run(*node["execstop"]))

    check_ownership(engine, node["execstart"], backup["execstart"])


def check_ownership(engine: Engine, start: list[str], back_up: list[str]) -> None:
    """No other cluster moves `latest` in a folder that has backups, until it is adopted."""
    folder = Path("/var/lib/app-backups")
    latest, (good,) = folder / "latest", folder.glob("*.backup")
    back_up[-1] = "1"
    # A copy needs another address than its original.
    start = [word.replace(":7001", ":7002") for word in start]

    def refused() -> str:
        result = run(*back_up)
        assert result.returncode == 1 and list(folder.glob("*.backup")) == [good], result
        return result.stderr.decode()

    def restart(*calls: list[str], maintenance: str = "0") -> subprocess.Popen[bytes]:
        shutil.rmtree("/var/lib/app")
        process = subprocess.Popen(start, env=os.environ | {"QUORATE_MAINTENANCE": maintenance})
        for words in *calls, ["ready"]:
            call = ["quorate", "/var/lib/app", *words]
            engine.until(words[0], lambda call=call: not run(*call).returncode)
        return process

    # A copy, and then the successor of that copy.
    source = latest
    for intent in "copy", "successor":
        process = restart(["restore", str(source), "--as", intent], maintenance="1")
        assert "no direct successor" in refused() and latest.resolve() == good
        source = next(folder.glob("*/latest"))
        process.kill()
        process.wait(SECONDS_MAX)

    restart(["create"])
    latest.unlink()
    assert "no direct successor" in refused()
    latest.write_bytes(good.read_bytes()[:-1])
    said = refused()
    assert "unreadable" in said
    output(run("sh", "-c", said.split("run: ")[1]))
    output(run(*back_up))
    assert list(folder.glob("*.backup")) == [latest.resolve()]
    assert b"key00" not in latest.read_bytes()
