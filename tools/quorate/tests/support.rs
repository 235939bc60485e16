//! A state machine, nodes that run it, and calls of the program.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use loopback::Wait;
use raft_driver::server::host::{self, Host, Placement};
use raft_driver::server::{Builder, Context, Handle, InMemory, Settings};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// While it is set, this process hangs when it reads a state back.
pub(crate) static READS_HANG: AtomicBool = AtomicBool::new(false);

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Counter(#[serde(deserialize_with = "unless_hanging")] pub(crate) u64);

fn unless_hanging<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    while READS_HANG.load(Ordering::Relaxed) {
        thread::park();
    }
    u64::deserialize(from)
}

impl InMemory for Counter {
    type Command = u64;
    type Answer = u64;
    const VERSION: u8 = 1;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0 += amount;
        self.0
    }
}

/// A state of any size.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Text(String);

impl InMemory for Text {
    type Command = usize;
    type Answer = ();

    fn apply(&mut self, bytes: usize, _: &Context) {
        self.0 = "x".repeat(bytes);
    }
}

/// The only member of a cluster whose state has so many bytes.
pub(crate) fn text_node(directory: &Path, bytes: usize) -> Handle<Text> {
    let node = builder(1, directory).bootstrap(&[(1, "127.0.0.1:0")], Text::default());
    let node = node.unwrap();
    node.execute(&bytes).wait().unwrap();
    node
}

/// No call times out on a loaded machine.
pub(crate) fn settings() -> Settings {
    Settings::new().call_timeout(Duration::from_secs(120))
}

pub(crate) fn address() -> String {
    loopback::free_address().unwrap().to_string()
}

pub(crate) fn builder(id: u64, directory: &Path) -> Builder {
    Builder::new("counter", id, directory).settings(settings())
}

/// A node that waits for a cluster.
pub(crate) fn waiting_node(directory: &Path) -> Handle<Counter> {
    let builder = builder(1, directory).listen("127.0.0.1:0");
    builder.start(Counter::default()).unwrap()
}

/// The only member of a cluster, whose counter has grown by this amount.
pub(crate) fn single_node(directory: &Path, amount: u64) -> Handle<Counter> {
    let node = builder(1, directory).bootstrap(&[(1, "127.0.0.1:0")], Counter::default());
    let node = node.unwrap();
    node.execute(&amount).wait().unwrap();
    node
}

pub(crate) fn host(id: u64, directory: &Path) -> host::Builder {
    let builder = Host::builder("counters", id, directory).settings(settings());
    builder.kind("counter", |_| Ok(Counter::default()))
}

/// The only host of a cluster, with a counter in each of these groups.
pub(crate) fn single_host(directory: &Path, groups: &[&str]) -> Host {
    let running = host(1, directory).bootstrap(&[(1, address())]).unwrap();
    for group in groups {
        let created = running.create::<Counter>(group, Placement::any(1));
        created.wait().unwrap();
    }
    running
}

/// The program with a directory, and with arguments that are separated by blanks.
pub(crate) fn command(directory: &Path, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.arg(directory).args(arguments.split(' '));
    command
}

/// Returns the standard output of a call that has succeeded, and has printed nothing else.
#[track_caller]
pub(crate) fn success(output: Output) -> Vec<u8> {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!((output.status.code(), &*errors), (Some(0), ""));
    output.stdout
}

#[track_caller]
pub(crate) fn succeeds(directory: &Path, arguments: &str) -> String {
    String::from_utf8(success(command(directory, arguments).output().unwrap())).unwrap()
}

#[track_caller]
pub(crate) fn fails(directory: &Path, arguments: &str, code: i32, text: &str) {
    assert_failure(&command(directory, arguments).output().unwrap(), code, text);
}

#[track_caller]
pub(crate) fn assert_failure(output: &Output, code: i32, text: &str) {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{errors}");
    assert!(errors.contains(text), "{errors}");
}

/// Repeats a call until it succeeds with this text, and returns its output. An election on a loaded
/// machine may fail any attempt.
#[track_caller]
pub(crate) fn eventually(directory: &Path, arguments: &str, text: &str) -> String {
    let mut last = None;
    let found = Wait::TEST.poll(|| {
        let output = last.insert(command(directory, arguments).output()?);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        std::io::Result::Ok((output.status.success() && printed.contains(text)).then_some(printed))
    });
    let found = found.unwrap();
    assert!(found.is_some(), "`{arguments}` lacks {text:?}: {last:?}");
    found.unwrap()
}

#[track_caller]
pub(crate) fn json(directory: &Path, arguments: &str) -> Value {
    serde_json::from_str(&succeeds(directory, arguments)).unwrap()
}

#[track_caller]
pub(crate) fn wait_until(mut holds: impl FnMut() -> bool) {
    let found = Wait::TEST.poll(|| std::io::Result::Ok(holds().then_some(())));
    found.unwrap().expect("the condition never held");
}

/// The names in a directory, in order.
pub(crate) fn names(directory: &Path) -> Vec<String> {
    let entries = directory.read_dir().unwrap().map(Result::unwrap);
    let mut names = Vec::from_iter(entries.map(|entry| entry.file_name().into_string().unwrap()));
    names.sort();
    names
}

/// A stored file of raft-driver, which an earlier release has written.
pub(crate) fn specimen(name: &str) -> PathBuf {
    let specimens = "../../drivers/raft-driver/tests/specimens";
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join(specimens)
        .join(name)
}

pub(crate) fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().mode() & 0o777
}

/// Makes a file look as if it had not been written for an hour.
pub(crate) fn age(path: &Path) {
    let file = File::options().write(true).open(path).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(3600))
        .unwrap();
}
