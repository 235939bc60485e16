//! The dry run of a recovery, for a survivor whose state is a database.

use std::path::Path;
use std::{fs, io, thread};

use raft_driver::GroupId;
use raft_driver::server::{Context, StateMachine};
use tempfile::tempdir;

use crate::support::*;

/// What a database has when its node starts.
#[derive(Clone, Copy, Default)]
struct Database {
    rows: u64,
    applied: u64,
    owner: Option<GroupId>,
}

impl StateMachine for Database {
    type Command = ();
    type Answer = ();
    type Snapshot = (u64, u64);

    fn apply(&mut self, (): (), context: &Context) {
        (self.rows, self.applied) = (self.rows + 1, context.index);
    }

    fn freeze(&self) -> (u64, u64) {
        (self.rows, self.applied)
    }

    fn restore(&mut self, snapshot: (u64, u64)) -> io::Result<()> {
        (self.rows, self.applied) = snapshot;
        Ok(())
    }

    fn applied_index(&self) -> Option<u64> {
        Some(self.applied)
    }

    fn owner(&self) -> Option<GroupId> {
        self.owner
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.owner = Some(cluster);
        Ok(())
    }
}

/// Starts the survivor in maintenance with this database. Returns what the dry run has objected, if
/// anything, after checking that the recovery agrees.
fn objection(data: &Path, own: &str, lost: GroupId, database: Database) -> Option<String> {
    let copy = tempdir().unwrap();
    let copy = &copy.path().join("copy");
    loopback::copy_directory(data, copy).unwrap();
    let survivor = || {
        builder(1, copy)
            .listen(own)
            .intent(raft_driver::server::Intent::Successor)
    };

    succeeds(copy, "maintenance");
    let held = survivor();
    let start = thread::spawn(move || held.start(database).map(drop));
    let found = eventually(copy, "inspect --json", "last_index");
    assert!(
        found.contains(&format!("\"cluster\": \"{lost}\"")),
        "{found}"
    );
    let dry_run = format!("recover {lost} --as successor --dry-run");
    let output = command(copy, &dry_run).output().unwrap();
    command(copy, "maintenance --end").output().unwrap();
    drop(start.join().unwrap());

    // That start may have changed the directory.
    fs::remove_dir_all(copy).unwrap();
    loopback::copy_directory(data, copy).unwrap();
    let recovered = survivor().recover(lost, database).map(drop);
    assert_eq!(
        output.status.success(),
        recovered.is_ok(),
        "{output:?}, {recovered:?}"
    );
    recovered
        .err()
        .map(|_| String::from_utf8(output.stderr).unwrap())
}

#[slow]
#[test]
fn the_dry_run_refuses_the_databases_that_the_recovery_refuses() {
    let root = tempdir().unwrap();
    let (data, own) = (&root.path().join("data"), &address());
    let start = |database| builder(1, data).bootstrap(&[(1, own)], database).unwrap();
    let missing = Database::default();
    let node = start(Database { rows: 5, ..missing });
    node.execute(&()).wait().unwrap();
    let kept = node.read(|database| *database).wait().unwrap();
    let lost = kept.owner.unwrap();
    node.shutdown().wait().unwrap();
    let refuses = |database, why: &str| {
        let said = objection(data, own, lost, database).unwrap();
        assert!(said.contains(why), "{said}");
    };
    refuses(missing, "another first state");

    let node = start(kept);
    node.snapshot().wait().unwrap();
    node.shutdown().wait().unwrap();
    refuses(missing, "the state has those up to 0");
    refuses(
        Database {
            applied: 1000,
            ..kept
        },
        "the log ends at",
    );
    let owner = Some(GroupId::new(7));
    refuses(Database { owner, ..kept }, "the state belongs to cluster");
    assert_eq!(objection(data, own, lost, kept), None);
}

#[test]
fn a_restore_and_its_dry_run_refuse_a_database_that_is_in_use() {
    let root = tempdir().unwrap();
    let [data, drill, saved] = &["data", "drill", "saved"].map(|it| root.path().join(it));
    let node = builder(1, data).bootstrap(&[(1, &address())], Database::default());
    let node = node.unwrap();
    node.execute(&()).wait().unwrap();
    succeeds(data, &format!("backup {}", saved.display()));
    let used = node.read(|database| *database).wait().unwrap();

    fs::create_dir(drill).unwrap();
    succeeds(drill, "maintenance");
    let held = builder(1, drill).listen(address());
    let start = thread::spawn(move || held.start(used).map(drop));
    wait_until(|| {
        String::from_utf8_lossy(&command(drill, "status").output().unwrap().stderr)
            .contains("is in maintenance")
    });
    for option in [" --dry-run", ""] {
        let restore = format!("restore {} --as copy{option}", saved.display());
        fails(drill, &restore, 1, "aside");
    }
    command(drill, "maintenance --end").output().unwrap();
    drop(start.join().unwrap());
}
