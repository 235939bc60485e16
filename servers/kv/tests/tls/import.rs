//! `kv import` with TLS and a password at both ends.

use std::fs;

use super::{Authority, call, found, node};
use crate::import::servers::{Import, Valkey, play};
use crate::support::{free_addresses, wait_for};

#[test]
#[ignore = "cargo xtask clients"]
fn each_end_has_its_own_authority_and_password() {
    let root = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| Authority::new(root.path(), name));
    let mut target = node(root.path(), 1, &ours.sign("node-1.kv"));
    found(&mut target);
    wait_for("the target", || call(target.client, &ours, &["PING"]).ok());
    let ([secure], _, _) = (
        free_addresses(),
        theirs.sign("valkey"),
        theirs.sign("client"),
    );
    let options = format!(
        "--tls-port {} --tls-cert-file ../theirs/valkey.pem --tls-key-file ../theirs/valkey.key \
         --tls-ca-cert-file ../theirs/ca.pem",
        secure.port()
    );
    let source = Valkey::start(root.path(), &options);
    // The rights that the manual names.
    let lines = "SETRANGE a 1499999 1\nXGROUP CREATE b workers $ MKSTREAM
        ACL SETUSER mover on >hunter2 ~* +@read +@connection +info +cluster|slots +cluster|nodes
        ACL SETUSER default off";
    play(&mut source.connect(), lines);
    fs::write(root.path().join("theirs/secret"), "hunter2").unwrap();
    let options = "--tls-ca ours/ca.pem --password-file secret --pause 1000 --from-user mover \
        --from-password-file theirs/secret --from-tls-ca theirs/ca.pem \
        --from-tls-cert theirs/client.pem --from-tls-key theirs/client.key";
    let start = |options: &str| Import::start(root.path(), secure, target.client, options);
    for (right, wrong, reason) in [
        ("theirs/ca.pem", "ours/ca.pem", "cannot reach the source"),
        ("theirs/secret", "secret", "or --from-password-file"),
        ("mover", "nobody", "user or password"),
        ("--password-file secret", "", "Give --password-file"),
        ("client.key", "secret", "there is no private key"),
    ] {
        let said = start(&options.replace(right, wrong)).ends(1, &[reason]);
        assert!(
            !said.contains("hunter2") && !said.contains("sesame"),
            "{said}"
        );
    }
    let checking = options.replace("--pause 1000", "--check");
    let pinned = |file| checking.replace("ca theirs/ca.pem", &format!("pin theirs/{file}"));
    start(&pinned("client.pem")).ends(1, &["not in --from-tls-pin"]);
    start(&pinned("valkey.pem")).ends(0, &[]);
    start(options).ends(0, &["imported and verified 2 keys"]);
    let len = call(target.client, &ours, &["STRLEN", "a"]);
    assert_eq!(len.unwrap(), ":1500000");
}
