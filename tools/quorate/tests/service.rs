//! A counter that runs as a process of its own, so that a test can kill it during its start.
//!
//! The process is this test program, which runs the same test again. It adds each number on its
//! standard input to the counter, and prints the sum.

use std::path::{Path, PathBuf};
use std::process::{self, Command, Output};
use std::sync::mpsc::channel;
use std::time::Duration;
use std::{env, io, thread};

use loopback::process::Process;
use loopback::{Wait, free_address};
use raft_driver::protocol::Server;
use raft_driver::server::host::{Host, Placement};
use raft_driver::server::{BuilderOf, Context, Handle, InMemory, Settings};
use serde::{Deserialize, Serialize};

const VARIABLE: &str = "QUORATE_TEST_SERVICE";

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Counter(u64);

impl InMemory for Counter {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 += amount;
        self.0
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Raft,
    Paxos,
    /// A host, whose counter is the group `a`.
    Host,
}

/// The command line of a process, which it keeps for life.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Arguments {
    pub(crate) kind: Kind,
    pub(crate) id: u64,
    pub(crate) directory: PathBuf,
    pub(crate) address: String,
    /// The list for `bootstrap`. Without one, the process calls `start`.
    pub(crate) members: Vec<(u64, String)>,
}

/// In a service's process, serves until the parent is gone. In the parent it returns at once.
pub(crate) fn serve_if_child() {
    let Ok(arguments) = env::var(VARIABLE) else {
        return;
    };
    let (sender, amounts) = channel();
    thread::spawn(move || {
        for line in io::stdin().lines() {
            sender.send(line.unwrap().parse::<u64>().unwrap()).unwrap();
        }
        process::exit(0);
    });

    let counter = start(&serde_json::from_str(&arguments).unwrap()).unwrap_or_else(|error| {
        println!("\nfailed: {error}");
        process::exit(1)
    });
    for amount in amounts {
        let key = format!("add {amount} in {}", process::id());
        let sum = Wait::TEST.expect("the sum", || match amount {
            0 => counter()?.read(|counter| counter.0).wait().ok(),
            _ => counter()?.execute_once(&key, &amount).wait().ok(),
        });
        println!("\nsum {sum}");
    }
}

type Lookup = Box<dyn Fn() -> Option<Handle<Counter>>>;

fn start(arguments: &Arguments) -> io::Result<Lookup> {
    let ms = Duration::from_millis;
    let settings = Settings::new().election_timeout(ms(300), ms(600));
    let settings = settings.heartbeat_interval(ms(50));
    let (id, directory) = (arguments.id, &arguments.directory);
    let node = match arguments.kind {
        Kind::Raft => {
            let builder = raft_driver::server::Builder::new("counter", id, directory);
            start_node(builder.settings(settings), arguments)?
        }
        Kind::Paxos => {
            let builder = paxos_driver::server::Builder::new("counter", id, directory);
            start_node(builder.settings(settings), arguments)?
        }
        Kind::Host => {
            let builder = Host::builder("counter", id, directory).settings(settings);
            let builder = builder.kind("counter", |_| Ok(Counter::default()));
            let host = match &arguments.members[..] {
                [] => builder.listen(&arguments.address).start()?,
                members => builder.bootstrap(members)?,
            };
            return Ok(Box::new(move || group_of(&host)));
        }
    };
    Ok(Box::new(move || Some(node.clone())))
}

fn start_node<P: Server>(
    builder: BuilderOf<P>,
    arguments: &Arguments,
) -> io::Result<Handle<Counter>> {
    let builder = builder.listen(&arguments.address);
    match &arguments.members[..] {
        [] => builder.start(Counter::default()),
        members => builder.bootstrap(members, Counter::default()),
    }
}

/// The host's group. Like a real service, this creates the group if it is missing.
fn group_of(host: &Host) -> Option<Handle<Counter>> {
    let placement = Placement::any(host.status().hosts.len());
    host.create::<Counter>("a", placement).wait().ok()?;
    host.group("a").ok()
}

/// Runs the current test again. With `private`, it gets a file system of 128 MiB at that path,
/// which no other process sees.
pub(crate) fn this_test(private: Option<&Path>) -> Command {
    let program = env::current_exe().unwrap();
    let mut command = Command::new(&program);
    if let Some(folder) = private {
        let script = r#"mount -t tmpfs -o size=128m private "$0"; exec "$@""#;
        command = Command::new("unshare");
        command
            .args(["-rm", "sh", "-ec", script])
            .args([folder, &program]);
    }
    command.args(["--exact", "--nocapture", thread::current().name().unwrap()]);
    command
}

/// Services with the same list for `bootstrap`, which do not run yet.
pub(crate) fn plan<const N: usize>(kind: Kind, root: &Path, name: &str) -> [Service; N] {
    let members =
        Vec::from_iter((1..=N as u64).map(|id| (id, free_address().unwrap().to_string())));
    std::array::from_fn(|index| {
        let (id, address) = members[index].clone();
        Service::new(Arguments {
            kind,
            id,
            directory: root.join(format!("{name}-{id}")),
            address,
            members: members.clone(),
        })
    })
}

pub(crate) struct Service {
    pub(crate) arguments: Arguments,
    /// A folder in whose place the process has an empty one of its own, as a unit of systemd has
    /// for `/tmp`.
    pub(crate) private: Option<PathBuf>,
    process: Option<Process>,
}

impl Service {
    pub(crate) const fn new(arguments: Arguments) -> Self {
        Service {
            arguments,
            private: None,
            process: None,
        }
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    /// Kills the process if it runs, and starts it with these environment variables.
    pub(crate) fn start_with(&mut self, variables: &[(&str, &str)]) {
        self.kill();
        let mut command = this_test(self.private.as_deref());
        command.env(VARIABLE, serde_json::to_string(&self.arguments).unwrap());
        command.envs(variables.iter().copied());
        self.process = Some(Process::spawn_piped(&mut command).unwrap());
    }

    pub(crate) fn start(&mut self) {
        self.start_with(&[]);
    }

    /// Marks the directory, which is created if it is missing, and starts the process again.
    pub(crate) fn start_in_maintenance(&mut self) {
        self.kill();
        std::fs::create_dir_all(&self.arguments.directory).unwrap();
        self.succeed("maintenance");
        self.start();
        self.await_maintenance();
    }

    pub(crate) fn await_maintenance(&self) {
        Wait::TEST.expect("the maintenance", || {
            let said = String::from_utf8(self.call("status").stderr).unwrap();
            said.contains("is in maintenance").then_some(())
        });
    }

    /// Adds to the counter, and returns the sum.
    pub(crate) fn add(&self, amount: u64) -> u64 {
        let process = self.process.as_ref().unwrap();
        process.tell(&amount.to_string()).unwrap();
        self.await_line("sum ").parse().unwrap()
    }

    /// The rest of the next line that begins with `prefix`.
    fn await_line(&self, prefix: &str) -> String {
        let process = self.process.as_ref().unwrap();
        loop {
            let line = process.line(Duration::from_secs(240)).unwrap();
            if let Some(rest) = line.strip_prefix(prefix) {
                return rest.into();
            }
            assert!(!line.starts_with("failed"), "{line}");
        }
    }

    /// Runs `quorate` for this directory, in the directory above it.
    pub(crate) fn call(&self, line: &str) -> Output {
        let directory = &self.arguments.directory;
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.current_dir(directory.parent().unwrap());
        command.arg(directory).args(line.split(' '));
        command.output().unwrap()
    }

    #[track_caller]
    pub(crate) fn succeed(&self, line: &str) -> String {
        let output = self.call(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Repeats a call until it succeeds.
    pub(crate) fn insist(&self, line: &str) {
        Wait::TEST.expect(line, || self.call(line).status.success().then_some(()));
    }

    /// Checks that a call is refused with this text, and leaves the same files.
    #[track_caller]
    pub(crate) fn refuse(&self, line: &str, text: &str) {
        let before = self.files();
        let output = self.call(line);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains(text), "{line}: {output:?}");
        assert_eq!((output.status.code(), self.files()), (Some(1), before));
    }

    /// Checks that a running node refuses a call, because that needs maintenance.
    #[track_caller]
    pub(crate) fn refuse_while_running(&self, line: &str) {
        let output = self.call(line);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains("needs maintenance"), "{line}: {output:?}");
    }

    /// The names in the directory, without those of the journal's segments.
    pub(crate) fn files(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.arguments.directory).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names = Vec::from_iter(names.filter(|name| !name.starts_with("journal-")));
        names.sort();
        names
    }
}
