//! Fuzz targets for log entries, snapshots, backups and scripts. A panic is a finding.
//!
//! `fuzz/` runs them under libFuzzer. They are here so that `cargo test` can run their corpora, and
//! mutations of those, without a second, instrumented build of the server and its dependencies.
//! The targets are the functions `kv_*`. Each returns whether its input got past the decoder.

use std::io::Write as _;

use resp::Protocol;
use resp::encode::request;

use crate::base::timestamp::Timestamp;
use crate::io::frame::Framer;
use crate::io::pubsub::Hub;
use crate::io::script::{Ahead, Attempt, Scripts};
use crate::state::answer::for_each_request;
use crate::state::archive;
use crate::state::command::{self, Command, Script, Write};
use crate::state::operation::Operation;
use crate::state::store::{Store, slot_of};

/// The maximum number of log entries that are taken from one input.
const LINES_MAX: usize = 200;

/// Writes of each data type. They exercise a loaded map, and fill the map that a script sees.
const WRITES: &[u8] = b"INCR n\nHSET h f 1\nXADD s * f v\nXGROUP CREATE s g 0\n\
    XREADGROUP GROUP g c STREAMS s >\nXAUTOCLAIM s g d 0 0\nXTRIM s MAXLEN 1\n\
    RPUSH l a b\nRPOPLPUSH l l\nSADD union a b\nSPOP union\n";

/// The snapshot of a store.
fn saved(store: &Store) -> Vec<u8> {
    let mut bytes = Vec::new();
    store.save(&mut bytes).expect("memory takes it");
    bytes
}

/// Saves and loads a store, and asserts that the copy has the same snapshot.
fn reloaded(store: &Store) -> Store {
    let bytes = saved(store);
    let loaded = Store::load(&bytes).expect("a saved map loads");
    assert!(saved(&loaded) == bytes, "loading has changed the map");
    loaded
}

/// Turns each line of `data` into an encoded log entry.
///
/// A line is an inline command. It may be followed by `|` and pairs of bytes that corrupt the
/// entry: each pair is a position and the byte to put there.
fn log(data: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let lines = data.split(|byte| *byte == b'\n').take(LINES_MAX);
    // The line number serves as the entry's timestamp.
    lines.zip(1..).map(|(line, time)| {
        let mut parts = line.splitn(2, |byte| *byte == b'|');
        let mut entry = Vec::new();
        for_each_request(
            &[parts.next().unwrap_or_default(), b"\r\n"].concat(),
            |args| {
                if let Ok(Command::Write(write)) = command::parse(args) {
                    write.operation(Timestamp(time).into()).encode(&mut entry);
                    Operation::decode(&entry).expect("a follower reads what a leader writes");
                }
            },
        );

        for [at, byte] in parts.next().unwrap_or_default().as_chunks().0 {
            match entry.get_mut(usize::from(*at)) {
                Some(original) => *original = *byte,
                None => entry.push(*byte),
            }
        }
        entry
    })
}

/// Applies the log in `data` twice: to `store` as a leader does, and to a follower that
/// restarts from a snapshot after each entry. Asserts that both end in the same state, and returns
/// whether any entry could be decoded.
fn apply(store: &mut Store, data: &[u8]) -> bool {
    let mut replica = reloaded(store);
    let mut has_applied = false;
    for entry in log(data) {
        if let Ok(operation) = Operation::decode(&entry) {
            store.apply(&operation);
            replica.replay(&operation);
            replica = reloaded(&replica);
            has_applied = true;
        }
    }
    assert!(saved(store) == saved(&replica), "the replicas differ");
    has_applied
}

/// Checks that log entries, intact or corrupt, leave all replicas with the same map.
pub fn kv_entries(data: &[u8]) -> bool {
    apply(&mut Store::default(), data)
}

/// Splits `data` into log entries, each prefixed with its length as a little-endian `u16`.
pub fn framed(mut data: &[u8]) -> impl Iterator<Item = &[u8]> {
    core::iter::from_fn(move || {
        let (len, rest) = data.split_first_chunk()?;
        data = rest;
        data.split_off(..usize::from(u16::from_le_bytes(*len)))
    })
}

/// Checks that any [framed] log leaves a shard with keys of its own slots only, and with a state
/// that can be saved.
pub fn kv_shards(data: &[u8]) -> bool {
    let mut store = Store::default();
    for operation in framed(data).take(LINES_MAX).flat_map(Operation::decode) {
        store.apply(&operation);
        // Computing the leader's next step of a slot move must not panic either.
        store.next_step(store.clock());
    }

    let Some(shard) = store.shard() else {
        return false;
    };
    assert!(store.entries().all(|(key, ..)| shard.holds(slot_of(key))));
    assert!(
        reloaded(&store).shard() == Some(shard),
        "loading has changed the shard"
    );
    true
}

/// Appends the right checksum, which a fuzzer would hardly find by itself.
fn with_checksum(data: &[u8]) -> Vec<u8> {
    [data, &crc32fast::hash(data).to_le_bytes()].concat()
}

/// Checks that a snapshot, with the right checksum appended, is refused or gives a working map.
pub fn kv_snapshots(data: &[u8]) -> bool {
    // Without the right checksum, loading must not panic either.
    drop(Store::load(data));
    Store::load(&with_checksum(data)).is_ok_and(|mut store| apply(&mut store, WRITES))
}

/// Checks that a backup, with the right checksum appended, is refused or exported as commands.
pub fn kv_backups(data: &[u8]) -> bool {
    // The checksum covers the map, but not the header line before it.
    let (line, map) = data.split_at(memchr::memchr(b'\n', data).map_or(0, |end| end + 1));
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    file.write_all(&[line, &with_checksum(map)].concat())
        .expect("room for it");

    let mut commands = Vec::new();
    let Ok(keys) = archive::export(file.path(), &mut commands) else {
        assert!(commands.is_empty(), "a refused backup was exported in part");
        return false;
    };

    let mut count = 0;
    for_each_request(&commands, |args| {
        command::find(args).expect("a command of kv");
        count += 1;
    });
    assert!(count >= keys, "a key is missing");
    true
}

/// Checks that a script ends with exactly one reply, that its writes apply, and that the next
/// script still runs. The input is the script, optionally followed by a zero byte and its argument.
pub fn kv_scripts(data: &[u8]) -> bool {
    let mut store = Store::default();
    let mut scripts = Scripts::default();
    apply(&mut store, WRITES);
    let reply = evaluate(&mut scripts, &mut store, data);

    // The script must not have damaged the interpreter for later scripts.
    let next = evaluate(
        &mut scripts,
        &mut store,
        b"return redis.call('echo', ('a'):rep(2))",
    );
    assert_eq!(next.as_deref(), Some(&b"$2\r\naa\r\n"[..]));
    reloaded(&store);
    reply.is_some_and(|reply| !reply.starts_with(b"-"))
}

/// Runs a script and applies its writes. Returns its reply, or `None` if it exceeds a limit.
fn evaluate(scripts: &mut Scripts, store: &mut Store, data: &[u8]) -> Option<Vec<u8>> {
    let mut parts = data.splitn(2, |byte| *byte == 0);
    let words = [
        b"EVAL",
        parts.next()?,
        b"0",
        parts.next().unwrap_or_default(),
    ];
    let mut bytes = Vec::new();
    let mut reply = Vec::new();
    let mut done = None;
    request(&mut bytes, words.into_iter());

    // Run the script as a leader does, with no writes in flight (`Ahead`) and no subscribers.
    let mut ahead = Ahead::default();
    let hub = Hub::new(0);
    let now = store.clock().into();
    let mut attempt = Attempt::new(store, &mut ahead, &hub, now);
    scripts.begin();
    for_each_request(&bytes, |args| {
        if let Ok(Command::Script(Script::Run(call))) = command::parse(args) {
            done = scripts
                .run(&call, &mut attempt, Protocol::Resp3, &mut reply)
                .ok();
        }
    });
    done?;

    // The output must be exactly one complete reply.
    assert_eq!(Framer::default().measure(&reply), Ok(Some(reply.len())));
    if attempt.has_written() {
        // The writes reach the store as on a follower: through an encoded log entry.
        let draft = attempt.into_draft();
        let mut entry = Vec::new();
        Write::Transaction(draft.transaction())
            .operation(now)
            .encode(&mut entry);
        store.apply(&Operation::decode(&entry).expect("a follower reads it"));
    }
    Some(reply)
}
