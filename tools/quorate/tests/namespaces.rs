//! Nodes with file systems of their own: one that hides the operator's files, and a small one.

use std::env;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::tempdir;

use crate::service::{Kind, plan, serve_if_child, this_test};
use crate::support::*;

/// Whether this system gives a process a file system of its own. In CI it has to.
fn has_namespaces() -> bool {
    let mut probe = Command::new("unshare");
    probe.args(["-rm", "mount", "-t", "tmpfs", "private", "/tmp"]);
    let works = probe.output().is_ok_and(|output| output.status.success());
    if !works {
        assert!(env::var_os("CI").is_none(), "`unshare -rm` has to work");
        eprintln!("skipped: `unshare -rm` cannot mount a tmpfs");
    }
    works
}

/// The runbooks' backup, drill and salvage, with all files in a folder that no node sees.
fn follow_the_runbook(kind: Kind) {
    serve_if_child();
    if !has_namespaces() {
        return;
    }
    let root = tempdir().unwrap();
    let own = root.path().join("own");
    fs::create_dir(&own).unwrap();
    let [[mut old], [mut drill], [mut new]] =
        ["old", "drill", "new"].map(|it| plan(kind, root.path(), it));
    for service in [&mut old, &mut drill, &mut new] {
        service.private = Some(own.clone());
    }
    old.start();
    assert_eq!(old.add(7), 7);
    old.succeed("backup own/saved");

    // Neither a missing file nor an earlier one passes for what the node has written.
    for path in ["own/hidden", "own/saved"] {
        let output = old.call(&format!("backup {path} --by-node"));
        assert_failure(&output, 1, "does not see the backup");
        assert!(output.stdout.is_empty());
    }

    drill.start_in_maintenance();
    drill.refuse(
        "restore own/saved --as copy --by-node",
        "may see other files",
    );
    let rehearsed = drill.succeed("restore own/saved --as copy --dry-run");
    assert!(
        rehearsed.ends_with(&succeeds(&own.join("saved"), "check")),
        "{rehearsed}"
    );
    drill.succeed("restore own/saved --as copy");
    assert_eq!(drill.add(0), 7);
    drill.kill();

    assert_eq!(old.add(1), 8);
    let mut call = "backup -";
    if kind == Kind::Host {
        assert!(
            old.succeed("salvage own/running")
                .starts_with("group a last term")
        );
        old.start_in_maintenance();
        assert!(
            old.succeed("salvage own/stopped")
                .starts_with("group a last term")
        );
        assert_eq!(names(&own.join("stopped")), names(&own.join("running")));
        call = "salvage -";
    }
    let streamed = old.call(call);
    assert!(streamed.status.success(), "{streamed:?}");
    fs::write(own.join("streamed"), streamed.stdout).unwrap();
    old.kill();

    new.start_in_maintenance();
    new.succeed("restore own/streamed --as successor");
    assert_eq!(new.add(0), 8);
}

#[slow]
#[test]
fn a_node_that_sees_other_files_is_backed_up_and_restored() {
    follow_the_runbook(Kind::Raft);
}

#[slow]
#[test]
fn a_host_that_sees_other_files_is_backed_up_salvaged_and_restored() {
    follow_the_runbook(Kind::Host);
}

/// Fills the file system of a folder until so many MiB are free.
fn leave_free(folder: &Path, mebibytes: u64) {
    let path = folder.join("filler");
    let mut filler = File::options()
        .create(true)
        .append(true)
        .open(path)
        .unwrap();
    let mut stat = Command::new("stat");
    let said = success(
        stat.args(["-f", "-c", "%a %S"])
            .arg(folder)
            .output()
            .unwrap(),
    );
    let said = String::from_utf8(said).unwrap();
    let free: u64 = said
        .split_whitespace()
        .map(|it| it.parse::<u64>().unwrap())
        .product();
    let surplus = free.saturating_sub(mebibytes << 20);
    io::copy(
        &mut File::open("/dev/zero").unwrap().take(surplus),
        &mut filler,
    )
    .unwrap();
}

#[test]
fn a_staged_copy_never_takes_the_room_that_the_node_needs() {
    let Some(disk) = env::var_os("SMALL_DISK") else {
        if has_namespaces() {
            let disk = tempdir().unwrap();
            let mut inside = this_test(Some(disk.path()));
            let output = inside.env("SMALL_DISK", disk.path()).output().unwrap();
            let said = String::from_utf8_lossy(&output.stdout);
            assert!(
                said.contains("1 passed"),
                "{said}{}",
                String::from_utf8_lossy(&output.stderr)
            );
        }
        return;
    };
    let (disk, elsewhere) = (Path::new(&disk), tempdir().unwrap());
    let (data, saved) = (&disk.join("data"), elsewhere.path().join("saved"));
    let staged = &data.join("outgoing-backup");
    let node = text_node(data, 2 << 20);

    // The copy fits, and then the disk fills up while its client does not read.
    let mut stream = command(data, "backup -");
    let stalled = stream.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut stalled = stalled.unwrap();
    stalled
        .stdout
        .as_mut()
        .unwrap()
        .read_exact(&mut [0])
        .unwrap();
    leave_free(disk, 12);
    wait_until(|| !staged.exists());
    assert_failure(&stalled.wait_with_output().unwrap(), 1, "`--by-node`");

    // The disk would hold the copy, but not also the room for the journal.
    fs::remove_file(disk.join("filler")).unwrap();
    leave_free(disk, 33);
    let back_up = format!("backup {}", saved.display());
    wait_until(|| {
        let output = command(data, &back_up).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        // The stalled call may not have ended yet.
        String::from_utf8_lossy(&output.stderr).contains("`--by-node`")
    });
    assert!(!staged.exists() && names(elsewhere.path()).is_empty());
    succeeds(data, &format!("{back_up} --by-node"));
    succeeds(&saved, "check");
    node.execute(&1).wait().unwrap();
}
