//! PEM files as editors and other systems save them.

use std::fs;
use std::path::Path;

use super::{Authority, found, join, make, node};
use crate::support::{assert_says, refusal, run};

fn rewrite(path: &Path, change: impl Fn(&str) -> Vec<u8>) {
    fs::write(path, change(&fs::read_to_string(path).unwrap())).unwrap();
}

#[slow]
#[test]
fn a_byte_order_mark_and_crlf_mean_nothing() {
    let root = tempfile::tempdir().unwrap();
    let ours = Authority::new(root.path(), "ours");
    let [one, two] = [1, 2].map(|id| ours.sign(&format!("node-{id}.kv")));
    for path in [
        &one.certificate,
        &one.key,
        &two.certificate,
        &two.key,
        &one.authority,
    ] {
        rewrite(path, |text| {
            format!("\u{feff}{}", text.replace('\n', " \r\n")).into()
        });
    }
    let (mut first, mut second) = (node(root.path(), 1, &one), node(root.path(), 2, &two));
    found(&mut first);
    join(&mut second, &first);
    super::wait_for_line(&second, "node 1 leads");
    let member = format!("--member={}", first.client);
    let authority = format!("--tls-ca={}", one.authority.display());
    let secret = format!("--password-file={}", root.path().join("secret").display());
    let output = run(&["status", &member, &authority, &secret]);
    let table = String::from_utf8_lossy(&output.stdout);
    assert!(table.contains("led by node 1"), "{output:?}");
}

#[slow]
#[test]
fn a_key_that_is_given_in_place_of_its_file_is_not_quoted() {
    let root = tempfile::tempdir().unwrap();
    let mut files = Authority::new(root.path(), "ours").sign("node-1.kv");
    let key = fs::read_to_string(&files.key).unwrap();
    files.key = key.clone().into();
    let said = make("init", &node(root.path(), 1, &files), &[]).stderr;
    let said = String::from_utf8(said).unwrap();
    assert_says(&said, "in place of a file's name");
    harness::secrets::assert_hidden(&said, key.lines().nth(2).unwrap().as_bytes());
}

#[slow]
#[test]
fn utf_16_and_an_encrypted_key_are_named() {
    let root = tempfile::tempdir().unwrap();
    let ours = Authority::new(root.path(), "ours");
    let files = ours.sign("node-1.kv");
    let node = node(root.path(), 1, &files);
    let check = |path: &Path, said: &str, cause: &str| {
        let is_named = said.contains(path.to_str().unwrap()) && said.contains(cause);
        assert!(is_named && !node.directory.exists(), "{said}");
    };
    let init = || String::from_utf8(make("init", &node, &[]).stderr).unwrap();
    let key = fs::read(&files.key).unwrap();
    for (plain, encrypted) in [
        ("PRIVATE KEY-----", "ENCRYPTED PRIVATE KEY-----"),
        (
            "BEGIN PRIVATE KEY-----\n",
            "BEGIN PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n",
        ),
    ] {
        rewrite(&files.key, |text| text.replace(plain, encrypted).into());
        check(&files.key, &init(), "is encrypted");
        fs::write(&files.key, &key).unwrap();
    }
    // The files are read in the opposite order.
    for path in [&files.key, &files.certificate, &files.authority] {
        rewrite(path, |text| {
            let units = [0xfeff].into_iter().chain(text.encode_utf16());
            units.flat_map(u16::to_le_bytes).collect()
        });
        check(path, &init(), "UTF-16");
    }
    let member = format!("--member={}", node.client);
    let authority = format!("--tls-ca={}", files.authority.display());
    let to = format!("--to={}", root.path().join("backup").display());
    for words in [
        &["status", &member, &authority][..],
        &["backup", &member, &authority, &to],
    ] {
        check(&files.authority, &refusal(words), "UTF-16");
    }
}
