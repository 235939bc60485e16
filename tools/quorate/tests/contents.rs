//! Backups without a node: what they record, their damage, and their states.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::tempdir;

use crate::support::*;

/// Extracts a state into a new file, and returns its bytes.
fn extracted(backup: &Path, options: &str) -> Vec<u8> {
    let root = tempdir().unwrap();
    let file = root.path().join("state");
    succeeds(backup, &format!("extract {}{options}", file.display()));
    assert_eq!((names(root.path()).len(), mode(&file)), (1, 0o600));
    fs::read(file).unwrap()
}

#[test]
fn a_backup_says_what_it_records_and_gives_out_its_state() {
    let root = tempdir().unwrap();
    let (data, saved) = (&root.path().join("data"), &root.path().join("saved"));
    let node = single_node(data, 7);
    // The keys stand between the header and the state.
    node.execute_once("key", &1).wait().unwrap();
    succeeds(data, &format!("backup {}", saved.display()));
    let (cluster, status) = (node.status().cluster.unwrap(), json(data, "status --json"));
    let earlier = json(saved, "check --json")["backup"].take();
    node.execute(&292).wait().unwrap();
    succeeds(data, &format!("backup {}", saved.display()));
    drop(node);

    let later = json(saved, "check --json")["backup"].take();
    assert!(later["index"].as_u64() > earlier["index"].as_u64());
    let address = status["members"][0]["address"].as_str().unwrap();
    let (index, term, bytes) = (
        &later["index"],
        &later["term"],
        saved.metadata().unwrap().len(),
    );
    let expected = format!(
        "cluster: {cluster}\nindex: {index}, of term {term}\nversion: 1\nmembers: 1={address}\n\
         size: {bytes} bytes, of which the state has 3\n"
    );
    assert_eq!(succeeds(saved, "check"), expected);
    assert_eq!(extracted(saved, ""), rmp_serde::to_vec(&300).unwrap());
    fails(
        saved,
        &format!("extract {}", saved.display()),
        1,
        "no new file",
    );
}

#[test]
fn a_backup_of_release_3_opens_and_what_it_does_not_record_is_unknown() {
    let backup = &specimen("server/backup");
    let said = succeeds(backup, "check");
    assert!(said.starts_with("cluster: unknown\nindex: 5,"), "{said}");
    assert!(said.contains("members: unknown\n"), "{said}");
    assert_eq!(
        json(backup, "check --json")["backup"]["cluster"],
        json!(null)
    );
    let state = extracted(backup, "");
    let mut rest = &state[..];
    let _: serde::de::IgnoredAny = rmp_serde::from_read(&mut rest).unwrap();
    assert_eq!((state.len(), rest.len()), (330, 0));
}

#[test]
fn a_salvaged_file_with_unapplied_commands_is_checked_and_not_extracted() {
    let root = tempdir().unwrap();
    let salvaged = &specimen("host/salvage");
    assert!(succeeds(salvaged, "check --group a").contains("unapplied commands: 1,"));
    assert!(succeeds(salvaged, "check").contains("missing groups: unknown"));
    let extract = format!("extract {}/state --group a", root.path().display());
    fails(
        salvaged,
        &extract,
        1,
        "restore it `--as copy`, back that copy up",
    );
    assert!(names(root.path()).is_empty());
}

#[test]
fn damage_anywhere_in_a_backup_is_found() {
    let root = tempdir().unwrap();
    let (data, saved) = (&root.path().join("data"), &root.path().join("saved"));
    // Opening a file verifies only its last block, and reading its header only the first few.
    let _node = text_node(data, 1 << 20);
    succeeds(data, &format!("backup {}", saved.display()));
    let whole = fs::read(saved).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;

    let extract = format!("extract {}/state", root.path().display());
    for (bytes, why) in [
        (&flipped[..], "a checksum is wrong; use another copy"),
        (&whole[..whole.len() / 2], "use another copy"),
        (b"", "no backup"),
        (b"some text", "no backup"),
    ] {
        fs::write(saved, bytes).unwrap();
        fails(saved, "check", 1, why);
        fails(saved, &extract, 1, why);
    }
    assert_eq!(names(root.path()), ["data", "saved"]);
    fails(data, "check", 1, "it has no file");
}

#[test]
fn the_backup_of_a_host_opens_as_a_directory_and_as_an_archive() {
    let root = tempdir().unwrap();
    let [data, folder, archive] = &["data", "folder", "archive"].map(|it| root.path().join(it));
    let running = single_host(data, &["a", "b"]);
    let group = running.group::<Counter>("b").unwrap();
    group.execute(&7).wait().unwrap();
    succeeds(data, &format!("backup {}", folder.display()));
    let streamed = success(command(data, "backup -").output().unwrap());
    fs::write(archive, &streamed).unwrap();

    let cluster = running.status().cluster.unwrap();
    for backup in [folder, archive] {
        assert!(succeeds(backup, "check").starts_with(&format!("cluster: {cluster}\n")));
        let found: Value = json(backup, "check --json")["backup"].take();
        assert_eq!(found["missing_groups"], json!([]));
        assert_eq!(found["groups"][1]["name"], "b");
        assert_eq!(extracted(backup, " --group b"), [7]);
        fails(
            backup,
            &format!("extract {}/state", root.path().display()),
            1,
            "`--group`",
        );
        fails(backup, "check --group c", 1, "no file of the group");
    }
    fs::write(archive, &streamed[..520]).unwrap();
    fails(archive, "check", 1, "cut off");
    fs::write(archive, &streamed[..streamed.len() - 1024]).unwrap();
    fails(archive, "check", 1, "cut off");
}

#[test]
fn a_file_that_is_left_from_an_earlier_backup_of_a_host_fails_the_check() {
    let root = tempdir().unwrap();
    let [data, folder, kept] = &["data", "folder", "kept"].map(|it| root.path().join(it));
    let running = single_host(data, &["a", "b"]);
    let (back_up, file) = (format!("backup {}", folder.display()), "b.counter.backup");
    succeeds(data, &back_up);
    fs::copy(folder.join(file), kept).unwrap();
    let group = running.group::<Counter>("b").unwrap();
    group.execute(&7).wait().unwrap();
    succeeds(data, &back_up);

    fs::rename(kept, folder.join(file)).unwrap();
    fails(folder, "check", 1, "no host-ID.groups confirms");
    let said = command(folder, "check").output().unwrap().stdout;
    assert!(
        String::from_utf8(said)
            .unwrap()
            .contains("unconfirmed groups: b\n")
    );
}
