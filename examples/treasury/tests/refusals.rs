//! Members with wrong directories, duplicate processes, and unknown senders.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use std::process::{Command, Output};

use tempfile::{TempDir, tempdir};

use crate::support::{Member, PROGRAM, Treasury, copy};

const CURE: &str = "treasury rejoin";

/// A group that has made one payment.
fn start() -> (Treasury, TempDir) {
    let root = tempdir().unwrap();
    let mut treasury = Treasury::start(root.path());
    treasury.pay(1, (0, 1, "released"));
    treasury.assert_ledgers(1, [1, 0, 0, 0]);
    (treasury, root)
}

fn rejoin(directory: &Path) -> Output {
    let mut command = Command::new(PROGRAM);
    command.arg("rejoin").arg(directory).output().unwrap()
}

#[test]
fn a_member_with_an_older_or_wiped_directory_does_not_vote_until_it_is_told_to_rejoin() {
    let (mut treasury, root) = start();
    let (directory, older) = (treasury.directory(3), root.path().join("older"));
    treasury.members[3].shut_down();
    copy(&directory, &older);
    treasury.restart(3);
    // Without member 2 no payment is made without the votes of member 3.
    treasury.members[2].shut_down();
    (2..=6).for_each(|number| treasury.pay(number, (0, 1, "released")));
    treasury.members[3].shut_down();
    // The two that have seen those votes remember them across a restart.
    for me in [0, 1] {
        treasury.members[usize::from(me)].shut_down();
        treasury.restart(me);
    }

    copy(&older, &directory);
    for _ in 0..2 {
        treasury.restart(3).assert_refuses(&["older copy", CURE]);
    }
    assert_eq!(rejoin(&directory).status.code(), Some(1), "it is not empty");
    fs::remove_dir_all(&directory).unwrap();
    treasury.restart(3).assert_refuses(&["wiped", CURE]);

    // A roster that has its new key makes it no member either.
    let mut member = Member::start(3, &directory);
    let mut roster = treasury.roster;
    roster[3] = member.card.unwrap();
    member.introduce(&roster);
    member.assert_refuses(&["wiped", CURE]);

    let restore_secret = || {
        fs::remove_dir_all(&directory).unwrap();
        fs::create_dir(&directory).unwrap();
        fs::copy(older.join("secret"), directory.join("secret")).unwrap();
    };
    restore_secret();
    treasury.restart(3).assert_refuses(&["wiped", CURE]);
    restore_secret();
    treasury.restart(2);
    assert!(rejoin(&directory).status.success());
    treasury.restart(3);
    treasury.pay(7, (0, 1, "released"));
    treasury.assert_ledgers(7, [7, 0, 0, 0]);
    treasury.members[2].shut_down();
    treasury.pay(8, (0, 1, "released"));
}

#[test]
fn a_lost_or_damaged_file_and_a_foreign_directory_are_named() {
    let ((mut treasury, root), (mut other, _other_root)) = (start(), start());
    let (directory, own) = (treasury.directory(3), root.path().join("own"));
    treasury.members[3].shut_down();
    copy(&directory, &own);
    for name in ["secret", "identity", "marks", "journal"] {
        let path = directory.join(name);
        let mut flipped = fs::read(&path).unwrap();
        // The middle of the file `journal` has a spare copy.
        let at = if name == "journal" {
            0
        } else {
            flipped.len() / 2
        };
        flipped[at] ^= 1;
        for bytes in [Some(&flipped[..]), Some(&flipped[..32]), None] {
            copy(&own, &directory);
            match bytes {
                Some(bytes) => fs::write(&path, bytes).unwrap(),
                None => fs::remove_file(&path).unwrap(),
            }
            let damaged = format!("{name} is damaged");
            treasury.restart(3).assert_refuses(&[&damaged, CURE]);
            assert_eq!(fs::read(&path).ok().as_deref(), bytes);
        }
    }

    let of_kv = tempdir().unwrap();
    fs::write(of_kv.path().join("kv.redb"), "").unwrap();
    other.members.iter_mut().for_each(Member::shut_down);
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens/member-3");
    for (foreign, cause) in [
        (other.directory(1), "node 1 of cluster"),
        (other.directory(3), "another group"),
        (released, "another group"),
        (of_kv.path().to_owned(), "another program"),
    ] {
        copy(&foreign, &directory);
        let secret = fs::read(directory.join("secret")).ok();
        treasury
            .restart(3)
            .assert_refuses(&[cause, "own directory"]);
        assert_eq!(fs::read(directory.join("secret")).ok(), secret);
    }
    copy(&own, &directory);
    treasury.restart(3);
    treasury.pay(2, (0, 1, "released"));
    treasury.assert_ledgers(2, [2, 0, 0, 0]);
}

#[test]
fn a_damaged_snapshot_is_fetched_again_and_one_of_a_newer_format_is_left_alone() {
    let root = tempdir().unwrap();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens/numbered");
    for name in (0..4).map(|me| format!("member-{me}")) {
        copy(&fixtures.join(&name), &root.path().join(&name));
    }
    let path = root.path().join("member-3/snapshot-4-0-00000000.blocks");
    let mut bytes = fs::read(&path).unwrap();
    bytes["node-io snapshot ".len()] += 1;
    fs::write(&path, &bytes).unwrap();
    let mut treasury = Treasury::start(root.path());
    treasury.members[3].assert_refuses(&["newer release", "upgrade"]);
    assert_eq!(fs::read(&path).unwrap(), bytes);
    fs::write(&path, vec![0; bytes.len()]).unwrap();
    treasury
        .restart(3)
        .await_log(&["fetching the damaged snapshot"]);
    treasury.assert_ledgers(6, [340, 200, 150, 1]);
}

#[test]
fn a_second_process_another_group_and_noise_are_refused_and_reported_once() {
    let ((mut treasury, root), (other, _other_root)) = (start(), start());
    let duplicate = root.path().join("duplicate");
    treasury.members[3].shut_down();
    copy(&treasury.directory(3), &duplicate);
    treasury.restart(3);
    Member::start(3, &treasury.directory(3)).assert_refuses(&["in use by another process"]);
    let mut second = Member::start(3, &duplicate);
    second.introduce(&treasury.roster);
    second.assert_refuses(&["another process", "stop one"]);

    let mut wrong = other.roster;
    wrong[0].port = treasury.roster[0].port;
    other.members[1..]
        .iter()
        .for_each(|it| it.introduce(&wrong));
    treasury.members[0].await_log(&["another group"]);
    let (socket, address) = (UdpSocket::bind("127.0.0.1:0").unwrap(), wrong[0].address());
    for noise in [&b"POST / HTTP/1.1\r\n\r\n"[..], b"TRS1", b"", &[0xff; 2000]] {
        socket.send_to(noise, address).unwrap();
    }
    treasury.pay(2, (0, 1, "released"));
    treasury.assert_ledgers(2, [2, 0, 0, 0]);
    treasury.members[0].shut_down();
    let log = Vec::from_iter(&treasury.members[0].process.log);
    let count = |text| log.iter().filter(|line| line.contains(text)).count();
    assert_eq!(
        (count("another group"), count("not for this member")),
        (0, 1),
        "{log:?}"
    );
}
