//! Shipping code opens TCP sockets only through `node_io::net`, which gives each one keepalive.

use super::{File, contains_word, is_in_any, numbered, test_modules};
use crate::source;

/// The module itself, that for Unix sockets, and the tools that only developers run.
pub(super) const EXEMPT: [&str; 7] = [
    "io/node-io/src/local/",
    "io/node-io/src/net.rs",
    "io/node-io/src/net/",
    "tools/bench/",
    "fuzz/",
    "tools/test-support/",
    "tools/xtask/",
];
const OPENING: [&str; 9] = [
    "TcpStream::connect",
    "TcpStream::connect_timeout",
    "TcpListener::bind",
    "TcpListener::accept",
    "TcpSocket",
    "Type::STREAM",
    // Another name would hide the calls above.
    "TcpStream as",
    "TcpListener as",
    "socket2::Socket",
];
/// Other types have such methods too, so these count only in a file that has a TCP listener.
const ACCEPTING: [&str; 4] = [".accept()", ".poll_accept(", ".incoming()", "axum::serve("];
const LISTENERS: [&str; 3] = ["TcpListener", "net::listen", "tokio::listen"];

pub(super) fn check(files: &[File]) -> Vec<String> {
    let is_shipped = |file: &&File| {
        let is_exempt = EXEMPT.iter().any(|path| file.path.starts_with(path));
        file.path.contains("/src/") && file.path.ends_with(".rs") && !is_exempt
    };
    let sources = files.iter().filter(is_shipped);
    let tests = test_modules(sources.clone());

    let mut findings = Vec::new();
    for file in sources.filter(|file| !is_in_any(&file.path, &tests)) {
        let code = source::without_tests(&source::without_text(&file.text));
        let has_listener = LISTENERS.iter().any(|word| code.contains(word));
        for (number, line) in numbered(&code) {
            let opens = OPENING.iter().any(|word| contains_word(line, word));
            let accepts = has_listener && ACCEPTING.iter().any(|call| line.contains(call));
            if opens || accepts {
                let path = &file.path;
                findings.push(format!(
                    "{path}:{number}: this opens a TCP socket by itself; use `node_io::net`"
                ));
            }
        }
    }
    findings
}

#[test]
fn only_shipping_code_is_kept_from_opening_sockets() {
    let count = |path: &str, text: &str| {
        let (path, text) = (path.to_owned(), text.to_owned());
        check(&[File { path, text }]).len()
    };
    for code in [
        "fn f() { TcpStream::connect_timeout(&a, t); }",
        "fn f() { net::listen(a)?.accept(); }",
        "fn f(l: TcpListener) { axum::serve(l, r); }",
    ] {
        assert_eq!(count("servers/new/src/lib.rs", code), 1, "{code}");
        assert_eq!(
            count("servers/new/src/lib.rs", &format!("#[cfg(test)]\n{code}")),
            0
        );
        assert_eq!(count("servers/new/tests/all.rs", code), 0);
        assert_eq!(count("io/node-io/src/net/tokio.rs", code), 0);
    }
    assert_eq!(count("a/src/lib.rs", "fn f() { tls.accept(); }"), 0);
}
