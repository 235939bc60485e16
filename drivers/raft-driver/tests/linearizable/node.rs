//! The node's process: registers on the server, behind a port that answers one line with another.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::time::Duration;
use std::{env, process, thread};

use raft_driver::serde::{Deserialize, Serialize};
use raft_driver::server::{Builder, Context, Error, Handle, InMemory, Settings};

/// The environment variable that makes the test program a node. It has the `Arguments` as JSON.
pub(super) const VARIABLE: &str = "LINEARIZABLE_NODE";
/// The answer to a call that has certainly had no effect.
pub(super) const REFUSED: &str = "refused";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reads {
    Quorum,
    Lease,
    Local,
}

#[derive(Serialize, Deserialize)]
#[serde(crate = "raft_driver::serde")]
pub(super) struct Arguments {
    pub(super) id: u64,
    pub(super) directory: PathBuf,
    pub(super) members: Vec<(u64, SocketAddr)>,
    pub(super) for_peers: SocketAddr,
    pub(super) for_clients: SocketAddr,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(crate = "raft_driver::serde")]
struct Registers(BTreeMap<u32, u64>);

impl InMemory for Registers {
    type Command = (u32, u64);
    type Answer = u64;

    fn apply(&mut self, (register, value): (u32, u64), _: &Context) -> u64 {
        self.0.insert(register, value).unwrap_or(0)
    }
}

/// In a node's process, serves until the parent is gone. In the parent it returns at once.
pub(super) fn serve_if_child(reads: Reads) {
    let Ok(arguments) = env::var(VARIABLE) else {
        return;
    };
    let arguments: Arguments = serde_json::from_str(&arguments).unwrap();
    let ms = Duration::from_millis;
    let mut settings = Settings::new()
        .election_timeout(ms(250), ms(500))
        .heartbeat_interval(ms(50))
        .call_timeout(ms(400))
        .snapshot_log_bytes_min(4 << 10);
    if reads == Reads::Lease {
        settings = settings.lease_reads(10_000);
    }
    let node = Builder::new("registers", arguments.id, arguments.directory)
        .listen(arguments.for_peers)
        .settings(settings)
        .bootstrap(&arguments.members, Registers::default())
        .unwrap();

    let listener = TcpListener::bind(arguments.for_clients).unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let node = node.clone();
            thread::spawn(move || serve(&node, reads, &client));
        }
    });
    let _ = io::stdin().read_line(&mut String::new());
    process::exit(0);
}

fn serve(node: &Handle<Registers>, reads: Reads, mut client: &TcpStream) -> io::Result<()> {
    for line in BufReader::new(client).lines() {
        let answer = match call(node, reads, &line?) {
            Ok(number) => number.to_string(),
            Err(error) if error.may_have_applied() => "unknown".into(),
            Err(_) => REFUSED.into(),
        };
        client.write_all(format!("{answer}\n").as_bytes())?;
    }
    Ok(())
}

fn call(node: &Handle<Registers>, reads: Reads, line: &str) -> Result<u64, Error> {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["exchange", register, value] => {
            let command = (register.parse().unwrap(), value.parse().unwrap());
            node.execute(&command).wait()
        }
        ["read", register] => {
            let register = register.parse().unwrap();
            let look = move |all: &Registers| all.0.get(&register).copied().unwrap_or(0);
            match reads {
                Reads::Quorum | Reads::Lease => node.read(look).wait(),
                Reads::Local => node.read_local(look).wait(),
            }
        }
        ["leader"] => Ok(node.status().leader.map_or(0, |id| id.value())),
        ["transfer"] => node.transfer(None).wait().map(|()| 0),
        _ => panic!("unknown request: {line}"),
    }
}
