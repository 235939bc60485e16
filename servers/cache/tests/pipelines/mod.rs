//! Pipelined commands, at a node in this process. Tokio's clock stands still, so no link times out.
//!
//! Node 1 is tested, and its first range transfer never ends. Node 2 is a mock that answers from a
//! cluster of its own, and grants no leases.

use std::rc::Rc;

use cache::command::{self, Command, Peer};
use cache::connection::{self, Budget};
use cache::members::Members;
use cache::node::{Node, Settings};
use cache::operation::Outcome;
use cache::placement::View;
use hashring::Key;
use resp::Protocol;
use resp::decode::{Decoder, Limits};
use resp::encode::Encoder;
use server_kit::port::Port;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::sync::Mutex;
use tokio::task::{LocalSet, spawn_blocking, spawn_local};

struct Pair {
    node: Rc<Node>,
    address: core::net::SocketAddr,
    /// A key that node 1 owns, and still has to read from node 2.
    moving: String,
    /// A key that node 2 owns.
    remote: String,
    /// Node 2 answers no `CACHE.READ` while this is locked.
    reads: Rc<Mutex<()>>,
}

impl Pair {
    async fn start() -> Self {
        let open = || Port::open(([127, 0, 0, 1], 0).into(), "tests", 16, b"");
        let (port, mock_port) = (open().await.unwrap(), open().await.unwrap());
        let address = port.address().unwrap();
        let settings = |id| Settings {
            id,
            memory: 4 << 20,
            replicas: 1,
            transfer_rate: 1,
        };
        let mut members = Members::default();
        members.declare(2, mock_port.address().unwrap(), 4, true);
        let mock = Node::new(settings(2), Some("test"), members.clone());
        members.declare(1, address, 4, true);
        let view = View::new(&members, |_| true, 1);
        let node = Node::new(settings(1), Some("test"), members);

        let key_of = |id| {
            let mut names = (0..1000).map(|number| format!("k{number}"));
            names.find(|name| view.owners(Key::of(name.as_bytes())).contains(id))
        };
        let pair = Self {
            node: Rc::clone(&node),
            address,
            moving: key_of(1).unwrap(),
            remote: key_of(2).unwrap(),
            reads: Rc::default(),
        };
        let reads = Rc::clone(&pair.reads);
        spawn_local(
            mock_port.accept(move |stream, _, _| {
                serve_mock(Rc::clone(&mock), Rc::clone(&reads), stream)
            }),
        );
        spawn_local(port.accept(move |stream, _, ticket| {
            let unproven = Budget::default().admit(ticket);
            let serving = connection::run(Rc::clone(&node), stream, 1, unproven);
            async { serving.await.unwrap() }
        }));
        pair
    }

    /// Sends the commands, which `;` separates, in one write. Returns the words of all replies,
    /// without the lengths of values.
    async fn ask(&self, commands: &str) -> String {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let lines = format!("{commands};").replace(';', "\r\n");
        stream.write_all(lines.as_bytes()).await.unwrap();
        // A node that waits for more input then closes the connection, so a stall is no hang.
        stream.shutdown().await.unwrap();
        let mut replies = String::new();
        stream.read_to_string(&mut replies).await.unwrap();
        let replies = replies.replace("$-1", "nil");
        Vec::from_iter(replies.lines().filter(|line| !line.starts_with('$'))).join(" ")
    }
}

async fn serve_mock(node: Rc<Node>, reads: Rc<Mutex<()>>, mut stream: TcpStream) {
    let mut decoder = Decoder::new(Limits::TRUSTED);
    let mut arrived = Vec::new();
    while stream.read_buf(&mut arrived).await.unwrap() > 0 {
        let mut out = Vec::new();
        while let Some(request) = decoder.decode(&arrived).unwrap() {
            let consumed = request.consumed;
            let outcome = match command::parse(request.args).unwrap() {
                Command::Peer(request @ Peer::Read(_)) => {
                    drop(reads.lock().await);
                    node.serve(request).wait().await
                }
                Command::Peer(request @ (Peer::Do(_) | Peer::Put { .. })) => {
                    node.serve(request).wait().await
                }
                _ => Outcome::Null,
            };
            cache::answer::write(&outcome, &mut Encoder::new(&mut out, Protocol::default()));
            arrived.drain(..consumed);
        }
        stream.write_all(&out).await.unwrap();
    }
}

fn run(test: impl AsyncFnOnce(&Pair)) {
    let mut builder = Builder::new_current_thread();
    let runtime = builder.enable_all().start_paused(true).build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        // A paused clock does not skip ahead while a blocking task runs.
        let (_running, ended) = std::sync::mpsc::channel::<()>();
        spawn_blocking(move || ended.recv());
        test(&Pair::start().await).await;
    });
}

#[test]
fn a_pipeline_goes_on_after_its_replies_have_filled_the_buffer() {
    run(async |pair| {
        let value = "x".repeat(connection::KEPT_BYTES_MAX / connection::WAITING_MAX);
        let count = connection::WAITING_MAX + 1;
        // Without a transfer all replies are known at once, so they fill the buffer together.
        assert_eq!(pair.ask("CACHE.LEAVE 2").await, "+OK");
        pair.node.refetch_all();
        let k = &pair.moving;
        assert_eq!(pair.ask(&format!("SET {k} {value}")).await, "+OK");
        let replies = pair.ask(&format!("GET {k};").repeat(count)).await;
        assert_eq!(replies.matches(&value).count(), count);
    });
}

#[test]
fn commands_on_a_key_take_effect_in_order_during_a_transfer() {
    run(async |pair| {
        let k = &pair.moving;
        let replies = pair.ask(&format!("DEL {k}; SET {k} v; GET {k}")).await;
        assert_eq!(replies, ":0 +OK v");
    });
}

#[test]
fn a_read_of_a_hot_key_does_not_see_the_write_that_follows_it() {
    run(async |pair| {
        let k = &pair.remote;
        pair.ask(&format!("SET {k} old")).await;
        pair.ask(&format!("GET {k};").repeat(300)).await;
        let replies = pair.ask(&format!("GET {k}; SET {k} new; GET {k}")).await;
        assert_eq!(replies, "old +OK new");
    });
}

#[test]
fn commands_on_all_keys_take_effect_between_their_neighbours() {
    run(async |pair| {
        let k = &pair.moving;
        let commands = format!(
            "INCR {k}; INCR {k}; CACHE.LEAVE 2; DBSIZE; FLUSHALL; DBSIZE; MSET {k} a {k} b; GET {k}"
        );
        assert_eq!(pair.ask(&commands).await, ":1 :2 +OK :1 +OK :0 +OK b");
    });
}

#[test]
fn a_node_that_owns_only_some_keys_does_not_count_them_as_all() {
    run(async |pair| {
        let said = pair.ask("DBSIZE").await;
        assert!(said.starts_with("-ERR this node owns only some"), "{said}");
    });
}

#[test]
fn commands_on_other_keys_go_on_while_one_key_waits() {
    run(async |pair| {
        let (a, b) = (&pair.moving, &pair.remote);
        let locked = pair.reads.lock().await;
        let commands = format!("INCR {a}; INCR {a}; INCR {b}; INCR {b}");
        let (replies, ()) = tokio::join!(pair.ask(&commands), async {
            while pair.ask(&format!("GET {b}")).await != "2" {}
            drop(locked);
        });
        assert_eq!(replies, ":1 :2 :1 :2");
    });
}

#[test]
fn a_batch_runs_at_exec_and_is_answered_as_one_array() {
    run(async |pair| {
        let (a, b) = (&pair.moving, &pair.remote);
        let commands =
            format!("MULTI; INCR {a}; DECRBY {b} 5; MGET {a} {b}; FLUSHALL; EXEC; INCR {a}");
        let queued = "+QUEUED ".repeat(4);
        assert_eq!(
            pair.ask(&commands).await,
            format!("+OK {queued}*4 :1 :-5 *2 1 -5 +OK :1")
        );
    });
}

#[test]
fn of_the_batches_that_read_and_delete_a_key_one_gets_its_value() {
    run(async |pair| {
        let (a, b) = (&pair.moving, &pair.remote);
        pair.ask(&format!("MSET {a} token {b} token")).await;
        let take = format!("MULTI; MGET {a} {b}; PING; DEL {a} {b}; EXEC");
        let (one, two, three) = tokio::join!(pair.ask(&take), pair.ask(&take), pair.ask(&take));
        let replies = [one, two, three].join(" ");
        assert_eq!(replies.matches("token").count(), 2, "{replies}");
    });
}

#[test]
fn a_batch_takes_effect_in_order_at_another_owner() {
    run(async |pair| {
        let k = &pair.remote;
        let commands =
            format!("MULTI; SET {k} a; INCR {k}; MGET {k} {k}; DEL {k}; INCR {k}; EXEC; GET {k}");
        let replies = pair.ask(&commands).await;
        let error = "-ERR value is not an integer or out of range";
        let expected = format!("*5 +OK {error} *2 a a :1 :1 1");
        assert!(replies.ends_with(&expected), "{replies}");
    });
}

#[test]
fn a_flush_in_a_batch_comes_between_the_commands_on_a_key() {
    run(async |pair| {
        let k = &pair.moving;
        let twice = format!("INCR {k}; INCR {k}");
        let commands = format!("MULTI; {twice}; FLUSHALL; {twice}; EXEC");
        let replies = pair.ask(&commands).await;
        assert!(replies.ends_with("*5 :1 :2 +OK :1 :2"), "{replies}");
    });
}

#[test]
fn a_starting_node_holds_its_clients_until_a_former_peer_has_spoken() {
    run(async |pair| {
        pair.node.await_former_peers();
        let mut client = TcpStream::connect(pair.address).await.unwrap();
        let increment = format!("INCR {}\r\n", pair.remote);
        client.write_all(increment.as_bytes()).await.unwrap();

        // A node that joins has lost no request to this one.
        let beat = |is_heard| format!(r#"CACHE.MEET test ""; CACHE.BEAT 2 {is_heard} "0 0""#);
        pair.ask(&beat(1)).await;
        assert_eq!(pair.node.counters.asked.get(), 0);
        pair.ask(&beat(0)).await;
        assert_eq!(client.read_u8().await.unwrap(), b':');
    });
}

#[test]
fn a_connection_keeps_its_name_and_gets_the_sections_that_it_asks_for() {
    run(async |pair| {
        let commands = "CLIENT GETNAME; CLIENT SETNAME shop; CLIENT GETNAME";
        assert_eq!(pair.ask(commands).await, "nil +OK shop");
        let replies = pair.ask("HELLO 2 SETNAME till; CLIENT GETNAME").await;
        assert!(replies.ends_with(" till"), "{replies}");
        let info = pair.ask("INFO memory").await;
        assert!(
            info.starts_with("# Memory") && info.matches('#').count() == 1,
            "{info}"
        );
    });
}

#[test]
fn a_batch_that_is_refused_or_not_finished_has_no_effect() {
    run(async |pair| {
        let k = &pair.remote;
        for (end, reply) in [
            ("LPUSH a b; EXEC", "-EXECABORT"),
            ("DISCARD; EXEC", "without MULTI"),
            ("MULTI", "nested"),
        ] {
            let replies = pair.ask(&format!("MULTI; INCR {k}; {end}")).await;
            assert!(replies.contains(reply), "{replies}");
            assert_eq!(pair.ask(&format!("GET {k}")).await, "nil");
        }
    });
}

#[test]
fn after_a_refused_select_no_command_reaches_database_0() {
    run(async |pair| {
        let k = &pair.remote;
        pair.ask(&format!("SET {k} kept")).await;
        let commands = format!(
            "SELECT 1; GET {k}; MGET {k}; MSET {k} lost; DBSIZE; FLUSHDB; MULTI; DEL {k}; EXEC; \
             PING; SELECT 0; GET {k}"
        );
        let replies = pair.ask(&commands).await;
        assert_eq!(
            replies.matches("SELECT was refused").count(),
            6,
            "{replies}"
        );
        assert!(replies.ends_with("errors. +PONG +OK kept"), "{replies}");
    });
}

#[test]
fn after_a_refused_watch_the_next_batch_does_not_run() {
    run(async |pair| {
        let batch = format!("MULTI; INCR {}; EXEC", pair.remote);
        let replies = pair.ask(&format!("WATCH a; {batch}; {batch}")).await;
        assert!(
            replies.contains("-EXECABORT") && replies.ends_with("*1 :1"),
            "{replies}"
        );
    });
}

#[test]
fn a_large_mget_is_answered_before_all_its_keys_are_read() {
    run(async |pair| {
        let k = &pair.moving;
        pair.ask("CACHE.LEAVE 2").await;
        pair.node.refetch_all();
        pair.ask(&format!("SET {k} {}", "x".repeat(30_000))).await;
        let mget = |count| format!("MGET{}\r\n", format!(" {k}").repeat(count));
        let replies = pair.ask(&format!("{}PING", mget(40))).await;
        assert_eq!(replies.split(' ').count(), 42);

        let mut stream = TcpStream::connect(pair.address).await.unwrap();
        stream.write_all(mget(5000).as_bytes()).await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'*');
        assert!(pair.node.counters.asked.get() < 2500);
    });
}

#[test]
fn batches_that_exceed_the_budget_together_take_turns() {
    run(async |pair| {
        pair.ask("CACHE.LEAVE 2").await;
        pair.node.refetch_all();
        let k = &pair.moving;
        let set = cache::wire::request(&[b"SET", k.as_bytes(), &[b'x'; 100_000]]);
        let sets = set.repeat(150);
        let open = async || {
            let mut stream = TcpStream::connect(pair.address).await.unwrap();
            stream.write_all(b"MULTI\r\n").await.unwrap();
            stream.write_all(&sets).await.unwrap();
            stream
        };
        // These leave so little of the budget that each further batch has to overdraw it.
        let mut idle = [open().await, open().await, open().await];
        let queued = format!("+OK\r\n{}", "+QUEUED\r\n".repeat(150));
        let expect = async |stream: &mut TcpStream, expected: &str| {
            let mut replies = vec![0; expected.len()];
            stream.read_exact(&mut replies).await.unwrap();
            assert_eq!(String::from_utf8(replies).unwrap(), expected);
        };
        for stream in &mut idle {
            expect(stream, &queued).await;
        }

        let finish = async || {
            let mut stream = open().await;
            stream.write_all(b"EXEC\r\n").await.unwrap();
            expect(&mut stream, &queued).await;
            expect(&mut stream, &format!("*150\r\n{}", "+OK\r\n".repeat(150))).await;
            // The connection stays open, so only its `EXEC` can have made room for the others.
            stream
        };
        let _open = tokio::join!(finish(), finish(), finish());
    });
}
