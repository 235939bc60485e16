//! End-to-end tests, most with real processes. They make no assertions on timing.

// `#[test]` stays the standard one, so the optimised build runs the quick tests too.
#[macro_use(slow)]
extern crate test_tiers;

mod pipelines;
mod unwanted_traffic;
#[cfg(unix)]
mod upgrade;

use core::net::SocketAddr;
use core::time::Duration;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use cache::demo::cluster::Cluster;
use cache::demo::load::Load;
use loopback::process::{Process, Signal, signal};
use server_kit::client::Connection;
use tokio::runtime::Builder;
use tokio::task::LocalSet;
use tokio::time::sleep;

const KEYS: usize = 300;

fn run(test: impl AsyncFnOnce(Cluster)) {
    let program = PathBuf::from(env!("CARGO_BIN_EXE_cache"));
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(test(Cluster::new(program, "4MiB")));
}

async fn start(cluster: &mut Cluster, ids: &[u16]) {
    for id in ids {
        cluster.start(*id).await.unwrap();
    }
    cluster.settle(ids.len()).await.unwrap();
}

/// Asks a node for all keys; counts those that hold what they should, and refuses anything else.
async fn count_held(cluster: &Cluster, id: u16, value: &str) -> usize {
    let mut held = 0;
    for key in 0..KEYS {
        let found = cluster
            .ask(id, &["GET", &format!("key:{key}")])
            .await
            .unwrap();
        match found.as_str() {
            "Null" => {}
            found => {
                assert_eq!(found, format!("{value}:{key}"));
                held += 1;
            }
        }
    }
    held
}

async fn fill(cluster: &Cluster, id: u16, value: &str) {
    for key in 0..KEYS {
        let words = ["SET", &format!("key:{key}"), &format!("{value}:{key}")];
        assert_eq!(cluster.ask(id, &words).await.unwrap(), "OK");
    }
}

/// Sends inline commands over one connection, and returns the bytes of their replies.
fn exchange(address: SocketAddr, commands: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "{commands}\r\nQUIT\r\n").unwrap();
    let replies = std::io::read_to_string(stream).unwrap();
    replies.strip_suffix("+OK\r\n").unwrap().to_owned()
}

/// Sends a request to a node of a `Cluster`, as another node does.
fn ask_as_peer(address: SocketAddr, request: &str) -> String {
    let replies = exchange(address, &format!("CACHE.MEET demo \"0 0\"\r\n{request}"));
    replies.strip_prefix(":2\r\n").unwrap().to_owned()
}

#[test]
fn requests_about_missed_writes_and_their_replies_keep_their_bytes() {
    run(async |mut cluster| {
        start(&mut cluster, &[1]).await;
        let requests = "*1\r\n$10\r\nCACHE.VIEW\r\n\
            *3\r\n$10\r\nCACHE.DROP\r\n$2\r\n10\r\n$2\r\n20\r\n\
            *5\r\n$9\r\nCACHE.VIA\r\n$1\r\n2\r\n$10\r\nCACHE.DROP\r\n$2\r\n10\r\n$2\r\n20\r\n";
        let replies = ask_as_peer(cluster.addresses(None)[0], requests);
        assert_eq!(replies, "*1\r\n:1\r\n+OK\r\n$-1\r\n");
    });
}

/// The README states these limits.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_node_that_started_hours_ahead_expires_late_and_writes_again_after_a_restart() {
    let scratch = tempfile::tempdir().unwrap();
    let mut clocks =
        loopback::WallClocks::new(env!("CARGO_BIN_EXE_cache"), scratch.path()).unwrap();
    let mut cluster = Cluster::new(clocks.program(), "4MiB");
    let set = ["SET", "key", "value", "EX", "600"];
    clocks.start_ahead(7200).unwrap();
    start(&mut cluster, &[1]).await;
    assert_eq!(cluster.ask(1, &set).await.unwrap(), "OK");

    clocks.correct().unwrap();
    let left = cluster.ask(1, &["TTL", "key"]).await.unwrap();
    let seconds: u64 = left
        .trim_matches(|it: char| !it.is_ascii_digit())
        .parse()
        .unwrap();
    assert!((7200..=7800).contains(&seconds), "{left}");
    let refusal = format!("{:?}", cluster.ask(1, &set).await);
    assert!(
        refusal.contains("set back by more than an hour"),
        "{refusal}"
    );

    cluster.kill(1).await.unwrap();
    start(&mut cluster, &[1]).await;
    assert_eq!(cluster.ask(1, &set).await.unwrap(), "OK");
}

#[slow]
#[test]
fn values_survive_who_dies_who_joins_and_who_leaves() {
    run(async |mut cluster| {
        start(&mut cluster, &[1, 2, 3]).await;
        fill(&cluster, 1, "a").await;
        for id in 1..=3 {
            assert_eq!(
                count_held(&cluster, id, "a").await,
                KEYS,
                "any node answers"
            );
        }

        cluster.kill(2).await.unwrap();
        // At once, while the others still count on it.
        assert_eq!(count_held(&cluster, 1, "a").await, KEYS);
        fill(&cluster, 3, "b").await;
        cluster.settle(2).await.unwrap();
        assert_eq!(count_held(&cluster, 1, "b").await, KEYS);

        // Empty, and asked at once.
        cluster.start(2).await.unwrap();
        assert_eq!(count_held(&cluster, 2, "b").await, KEYS);
        cluster.start(4).await.unwrap();
        assert_eq!(count_held(&cluster, 4, "b").await, KEYS);
        cluster.settle(4).await.unwrap();
        let facts = cluster.facts().await.unwrap();
        assert!(facts[&4].number("cache_moved_keys") > 0);
        let release = u64::from(server_kit::RELEASE);
        assert_eq!(facts[&4].number("cache_release"), release);

        assert_eq!(cluster.ask(1, &["CACHE.LEAVE"]).await.unwrap(), "OK");
        fill(&cluster, 1, "c").await;
        cluster.settle(3).await.unwrap();
        let other = cluster.addresses(Some(1))[0].to_string();
        let joined = cluster.ask(1, &["CACHE.JOIN", &other]).await.unwrap();
        assert_eq!(joined, "OK");
        cluster.settle(4).await.unwrap();
        assert_eq!(count_held(&cluster, 1, "c").await, KEYS);
        assert_eq!(cluster.ask(2, &["CACHE.LEAVE", "1"]).await.unwrap(), "OK");
        cluster.settle(3).await.unwrap();
        cluster.kill(1).await.unwrap();
        for id in 2..=4 {
            assert_eq!(count_held(&cluster, id, "c").await, KEYS);
        }
    });
}

#[slow]
#[test]
fn the_tombstone_for_a_missed_write_does_not_hide_that_write() {
    run(async |mut cluster| {
        start(&mut cluster, &[1, 2, 3]).await;
        // Node 3 then owns no key, so it reads each from the two others.
        assert_eq!(cluster.ask(3, &["CACHE.LEAVE"]).await.unwrap(), "OK");
        cluster.settle(2).await.unwrap();
        for key in (0..20).map(|key| format!("key:{key}")) {
            let nodes = cluster.addresses(None);
            let tombstone = format!(r#"CACHE.PUT {key} "5 1 0 0 0" """#);
            let write = format!(r#"CACHE.PUT {key} "5 2 0 0 1" written"#);
            assert_eq!(ask_as_peer(nodes[0], &tombstone), "+OK\r\n");
            assert_eq!(ask_as_peer(nodes[1], &write), "+OK\r\n");
            let found = ask_as_peer(nodes[2], &format!("CACHE.DO GET {key}"));
            assert_eq!(found, "$7\r\nwritten\r\n");
        }
    });
}

#[slow]
#[test]
fn deleted_keys_stay_deleted_when_a_node_comes_back() {
    run(async |mut cluster| {
        start(&mut cluster, &[1, 2, 3]).await;
        fill(&cluster, 1, "a").await;
        cluster.kill(3).await.unwrap();
        for key in 0..KEYS {
            let removed = cluster
                .ask(1, &["DEL", &format!("key:{key}")])
                .await
                .unwrap();
            assert_eq!(removed, "Integer(1)");
        }
        cluster.start(3).await.unwrap();
        for id in 1..=3 {
            assert_eq!(count_held(&cluster, id, "a").await, 0);
        }
        cluster.settle(3).await.unwrap();
        assert_eq!(count_held(&cluster, 3, "a").await, 0);

        fill(&cluster, 1, "b").await;
        assert_eq!(cluster.ask(2, &["FLUSHALL"]).await.unwrap(), "OK");
        for id in 1..=3 {
            assert_eq!(count_held(&cluster, id, "b").await, 0);
            let info = cluster.ask(id, &["INFO"]).await.unwrap();
            assert!(info.contains("cache_keys:0"), "{info}");
        }
    });
}

#[test]
fn commands_work_at_any_node_as_at_a_single_redis() {
    run(async |mut cluster| {
        start(&mut cluster, &[1, 2, 3]).await;
        let long = "x".repeat(100_000);
        let story: &[(&[&str], &str)] = &[
            (&["PING"], "PONG"),
            (&["MSET", "a", "1", "b", "2", "c", "3"], "OK"),
            (
                &["MGET", "a", "b", "c", "d"],
                r#"Array([Bulk([49]), Bulk([50]), Bulk([51]), Null])"#,
            ),
            (&["EXISTS", "a", "b", "d"], "Integer(2)"),
            (&["SET", "a", "other", "NX"], "Null"),
            (&["INCR", "a"], "Integer(2)"),
            (&["INCRBY", "a", "40"], "Integer(42)"),
            (&["GET", "a"], "42"),
            (&["EXPIRE", "a", "100"], "Integer(1)"),
            (&["TTL", "a"], "Integer(100)"),
            (&["PERSIST", "a"], "Integer(1)"),
            (&["TTL", "a"], "Integer(-1)"),
            (&["EXPIRE", "a", "100", "XX"], "Integer(0)"),
            (&["EXPIRE", "a", "100", "GT"], "Integer(0)"),
            (&["EXPIRE", "a", "1000", "nx"], "Integer(1)"),
            (&["EXPIRE", "a", "2000", "NX"], "Integer(0)"),
            (&["EXPIRE", "a", "2000", "LT"], "Integer(0)"),
            (&["EXPIRE", "a", "500", "GT"], "Integer(0)"),
            (&["EXPIRE", "a", "2000", "GT"], "Integer(1)"),
            (&["PEXPIRE", "a", "500000", "XX", "LT"], "Integer(1)"),
            (&["EXPIRE", "b", "100", "LT"], "Integer(1)"),
            (&["DEL", "a", "b", "d"], "Integer(2)"),
            (&["TTL", "a"], "Integer(-2)"),
            (&["SET", "long", &long], "OK"),
            (&["GET", "long"], &long),
            (&["PEXPIRE", "long", "-1"], "Integer(1)"),
            (&["EXISTS", "long"], "Integer(0)"),
        ];
        // Each command at another node than the one before.
        for ((words, answer), id) in story.iter().zip([1, 2, 3].into_iter().cycle()) {
            assert_eq!(
                cluster.ask(id, words).await.unwrap(),
                *answer,
                "{:?}",
                words[0]
            );
        }
        assert_eq!(
            cluster
                .ask(1, &["SET", "brief", "v", "PX", "30"])
                .await
                .unwrap(),
            "OK"
        );
        while cluster.ask(2, &["EXISTS", "brief"]).await.unwrap() != "Integer(0)" {
            sleep(Duration::from_millis(5)).await;
        }
        let refused = cluster.ask(3, &["INCR", "c", "d"]).await.unwrap_err();
        assert!(
            refused.to_string().starts_with("ERR wrong number"),
            "{refused}"
        );
    });
}

#[test]
fn answers_come_in_the_order_of_the_requests() {
    run(async |mut cluster| {
        start(&mut cluster, &[1, 2, 3]).await;
        let address = cluster.addresses(None)[0];
        let mut client = Connection::open(address).await.unwrap();
        // More than may wait at once.
        let texts: Vec<String> = (0..2000).map(|number| number.to_string()).collect();
        let mut push = |args: &[&[u8]]| client.push(args.iter().copied());
        for text in &texts {
            push(&[b"SET", b"key", text.as_bytes()]);
            push(&[b"GET", b"key"]);
            push(&[b"SET", text.as_bytes(), text.as_bytes()]);
            push(&[b"GET", text.as_bytes()]);
            push(&[b"ECHO", text.as_bytes()]);
        }
        client.send().await.unwrap();
        for text in &texts {
            for expected in ["OK", text, "OK", text, text] {
                let found = client.receive(|reply| match reply {
                    resp::reply::Reply::Simple(found) | resp::reply::Reply::Bulk(found) => {
                        found.to_vec()
                    }
                    other => panic!("{other:?}"),
                });
                assert_eq!(found.await.unwrap(), expected.as_bytes());
            }
        }
    });
}

#[test]
fn a_batch_on_one_key_may_be_longer_than_a_request_of_a_client() {
    run(async |mut cluster| {
        start(&mut cluster, &[1, 2]).await;
        // One of the two nodes has to forward it.
        let batch = format!("MULTI\r\nDEL k\r\n{}EXEC", "INCR k\r\n".repeat(6000));
        for address in cluster.addresses(None) {
            assert!(exchange(address, &batch).ends_with(":5999\r\n:6000\r\n"));
        }
    });
}

#[test]
fn a_batch_keeps_a_bounded_amount_of_values_for_its_later_replies() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cache"));
    command.args(["serve", "--exit-with-stdin", "--memory", "128MiB"]);
    command.args(["--id", "1", "--listen", "127.0.0.1:0"]);
    let node = Process::spawn_piped(&mut command).unwrap();
    let address = address_of(&node);
    let value = "v".repeat(1 << 20);
    let each =
        |text: &str| String::from_iter((10..50).map(|key| text.replace('#', &key.to_string())));
    let header = "$1048576\r\n";
    exchange(
        address,
        &each(&format!(
            "*3\r\n$3\r\nSET\r\n$2\r\n#\r\n{header}{value}\r\n"
        )),
    );

    // These values are sent before the next is read.
    let replies = exchange(
        address,
        &format!("MULTI\r\n{}EXEC", each("TTL #\r\nGET #\r\n")),
    );
    assert_eq!(replies.matches(header).count(), 40);

    let (first, later) = (each("TTL #\r\n"), each("GET #\r\nGET #\r\nDEL #\r\n"));
    let replies = exchange(address, &format!("MULTI\r\n{first}{later}EXEC"));
    assert_eq!(replies.matches(header).count(), 2 * 32);
    assert_eq!(replies.matches("more than 32 MiB ahead").count(), 2 * 8);
    assert_eq!(exchange(address, "DBSIZE"), ":0\r\n");
}

/// Starts a node by hand. It ends when `wait` closes its input.
fn serve(id: &str, listen: &str, more: &[&str]) -> Process {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cache"));
    command.args(["serve", "--exit-with-stdin", "--memory", "4MiB"]);
    command.args(["--id", id, "--listen", listen]).args(more);
    Process::spawn_piped(command.stderr(Stdio::piped())).unwrap()
}

#[test]
fn sighup_ends_no_node() {
    let mut node = serve("1", "127.0.0.1:0", &[]);
    let line = node.output.recv().unwrap();
    // A fatal signal would have been delivered before the end of the input is.
    signal(node.id(), Signal::HUP).unwrap();
    assert!(node.wait().unwrap().success(), "{line}");
}

/// Where a node serves.
fn address_of(node: &Process) -> SocketAddr {
    let line = node.output.recv().unwrap();
    line.split_whitespace().last().unwrap().parse().unwrap()
}

#[test]
fn a_node_with_the_number_of_a_running_one_does_not_join() {
    run(async |mut cluster| {
        start(&mut cluster, &[1, 2]).await;
        let addresses = cluster.addresses(None);
        let seed = format!("localhost:{}", addresses[0].port());
        let said =
            serve("2", "localhost:0", &["--cluster", "demo", "--join", &seed]).expect_failure();
        let expected = format!(
            "node 2 runs at {} already: give the one at 127.0.0.1:",
            addresses[1]
        );
        assert!(said.contains(&expected), "{said}");
        assert_eq!(cluster.ask(2, &["CACHE.JOIN", &seed]).await.unwrap(), "OK");
    });
}

#[test]
fn a_seed_is_found_when_its_name_leads_to_an_address_that_no_member_has() {
    let sees = |at, other: SocketAddr| exchange(at, "CACHE.NODES").contains(&format!("{other} "));
    let mut seed = serve("1", "127.0.0.1:0", &["--cluster", "demo"]);
    let named = address_of(&seed);
    let name = format!("localhost:{}", named.port());
    let node = serve("2", "127.0.0.1:0", &["--cluster", "demo", "--join", &name]);
    let address = address_of(&node);

    // A test cannot change a name's address. So the seed moves away from it, and returns later.
    assert!(seed.wait().unwrap().success());
    let reserved = TcpListener::bind(named).unwrap();
    let flags = ["--cluster", "demo", "--join", &address.to_string()];
    let mut moved = serve("1", "127.0.0.1:0", &flags);
    address_of(&moved);
    while sees(address, named) {
        std::thread::sleep(Duration::from_millis(50));
    }
    assert!(moved.wait().unwrap().success());

    drop(reserved);
    let returned = serve("1", &named.to_string(), &["--cluster", "demo"]);
    assert_eq!(address_of(&returned), named);
    while !(sees(named, address) && sees(address, named)) {
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_node_for_which_the_member_list_has_no_room_does_not_join() {
    run(async |mut cluster| {
        start(&mut cluster, &[1]).await;
        let seed = cluster.addresses(None)[0];
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let former = silent.local_addr().unwrap();
        let left = String::from_iter((2..=64).map(|id| format!("{id} 1 out {former} 4\\n")));
        ask_as_peer(seed, &format!("CACHE.BEAT 2 1 \"0 0\\n{left}\""));
        let flags = ["--cluster", "demo", "--join", &seed.to_string()];
        let said = serve("65", "127.0.0.1:0", &flags).expect_failure();
        assert!(said.contains("at most 64 ids"), "{said}");
    });
}

#[test]
fn of_two_nodes_with_one_number_one_ends_and_names_both_addresses() {
    run(async |mut cluster| {
        start(&mut cluster, &[1]).await;
        let known = format!("1=localhost:{}", cluster.addresses(None)[0].port());
        let mut twins =
            [(); 2].map(|()| serve("2", "127.0.0.1:0", &["--cluster", "demo", "--node", &known]));
        let [one, other] = twins.each_ref().map(address_of);
        if one > other {
            twins.reverse();
        }
        let [mut staying, mut ending] = twins;
        let said = ending.expect_failure();
        let (stays, ends) = (one.min(other), one.max(other));
        let expected = format!("node 2 runs at {stays} already: give the one at {ends} another");
        assert!(said.contains(&expected), "{said}");
        assert!(staying.wait().unwrap().success());
    });
}

#[slow]
#[test]
fn demonstration_reads_no_wrong_value() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cache"));
    let output = command.args(["demo", "--quick"]).output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    // The other promises are about shares of what was done in a time, which on a busy machine is not much.
    assert!(said.contains("held:   no read returned a value"), "{said}");
}

/// A node without clients never borrows the hot key, and the demonstration waits for that.
#[test]
fn demonstration_clients_spread_to_a_node_that_joins() {
    run(async |mut cluster| {
        start(&mut cluster, &[1]).await;
        let old = cluster.addresses(None)[0];
        let new = TcpListener::bind("127.0.0.1:0").unwrap();
        new.set_nonblocking(true).unwrap();
        let clients = async {
            let load = Load::start(2, KEYS, KEYS, vec![old]);
            load.fill().await;
            load.set_nodes(vec![old, new.local_addr().unwrap()]);
            let before = load.tally();
            while new.accept().is_err() {
                assert!(load.tally().since(&before).requests < 100_000);
                sleep(Duration::from_millis(1)).await;
            }
        };
        LocalSet::new().run_until(clients).await;
    });
}

#[test]
fn demonstration_warms_the_cache_although_the_last_batch_fails() {
    run(async |mut cluster| {
        start(&mut cluster, &[1]).await;
        let broken = TcpListener::bind("127.0.0.1:0").unwrap();
        let nodes = vec![broken.local_addr().unwrap(), cluster.addresses(None)[0]];
        std::thread::spawn(move || drop(broken.accept()));
        let clients = async {
            // The first client has one key to write, and the second has none.
            let load = Load::start(2, KEYS, 1, nodes);
            let filling = tokio::time::timeout(Duration::from_secs(60), load.fill());
            filling.await.unwrap();
        };
        LocalSet::new().run_until(clients).await;
        assert_eq!(
            cluster.ask(1, &["EXISTS", "item:0"]).await.unwrap(),
            "Integer(1)"
        );
    });
}

/// As `cache demo | head` does.
#[test]
fn a_reader_that_has_had_enough_is_no_error() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cache"));
    let command = command.args(["demo", "--quick"]).stdout(Stdio::piped());
    let mut demo = command.stderr(Stdio::piped()).spawn().unwrap();
    drop(demo.stdout.take());
    let output = demo.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && errors.is_empty(), "{errors}");
}
