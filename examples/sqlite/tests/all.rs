//! The routes of one real process.

use std::process::Command;
use std::time::Duration;

use harness::http::Client;
use loopback::Wait;
use loopback::process::Signal;

#[test]
fn statements_are_answered_and_a_retry_after_a_restart_has_no_second_effect() {
    let home = tempfile::tempdir().unwrap();
    let [peer, http, admin] = [(); 3].map(|()| loopback::free_address().unwrap());
    let mut command = Command::new(env!("CARGO_BIN_EXE_service-sqlite"));
    command.arg("--dir").arg(home.path().join("data"));
    command.args([
        "--id=1",
        "--exit-with-stdin",
        &format!("--bootstrap=1={peer}"),
    ]);
    command.args([format!("--http={http}"), format!("--admin={admin}")]);
    let node = loopback::Node::new("node 1".to_owned(), Some(home.path().join("log")));
    let send = |route: &str, headers: &[&str], body: &str| {
        let response = Wait::TEST.expect("an answer", || {
            let mut client = Client::connect(http, Duration::from_secs(120)).ok()?;
            let response = client.send(&format!("POST {route}"), headers, body).ok();
            response.filter(|it| it.status != 503)
        });
        (response.status, response.body)
    };

    node.start(&mut command).unwrap();
    let insert =
        r#"{"sql": "INSERT INTO notes (text) VALUES (?) RETURNING id", "parameters": ["a"]}"#;
    let first = send("/execute", &["Idempotency-Key: 1"], insert);
    assert_eq!(
        first,
        (200, r#"{"columns":["id"],"rows":[[1]],"changes":1}"#.into())
    );
    assert_eq!(send("/execute", &["Idempotency-Key: 1"], insert), first);
    let failing = format!(r#"[{insert}, {{"sql": "INSERT INTO notes (text) VALUES (NULL)"}}]"#);
    let (status, why) = send("/transaction", &[], &failing);
    assert!(status == 422 && why.contains("NOT NULL"), "{why}");
    assert_eq!(send("/query", &[], insert).0, 422);
    assert_eq!(send("/execute", &[], "SELECT 1").0, 400);

    node.signal(Signal::TERM).unwrap();
    assert!(node.expect_exit().success());
    node.start(&mut command).unwrap();
    // A slow disk may miss the deadline of the checkpoint that keeps the answer.
    let again = send("/execute", &["Idempotency-Key: 1"], insert);
    assert!(again == first || again.0 == 410, "{again:?}");
    let count = r#"{"sql": "SELECT count(*) AS n, ? AS r FROM notes", "parameters": [0.1]}"#;
    for route in ["/query", "/query?local=true"] {
        let expected = r#"{"columns":["n","r"],"rows":[[1,0.1]],"changes":0}"#;
        assert_eq!(send(route, &[], count), (200, expected.into()));
    }
}
