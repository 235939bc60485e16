//! The engine of `raft_driver::server`, given damaged and forged frames, envelopes and snapshots.

use std::collections::BTreeMap;
use std::time::Duration;

use node_io::snapshot::{Reader, Writer};
use raft_driver::serde::{Deserialize, Serialize};
use raft_driver::server::{Context, InMemory, Settings, Stop};
use raft_driver::testing::Cluster;

use crate::Bytes;

const OPERATIONS_MAX: usize = 32;
const NODES: usize = 3;
/// Far more than the windows and the snapshots of this cluster hold.
pub(crate) const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(crate = "raft_driver::serde")]
pub(crate) struct Map(BTreeMap<u8, String>);

impl InMemory for Map {
    type Command = (u8, String);
    type Answer = Option<String>;

    fn apply(&mut self, (key, value): (u8, String), _: &Context) -> Option<String> {
        self.0.insert(key, value)
    }
}

/// Reads `data` as calls, crashes and hostile bytes for a cluster of three.
///
/// A peer that lies can stop a node, for example with a command that the state cannot read.
///
/// # Panics
///
/// When a node panics, finds an invariant of its own broken, never waits, or floods its peers.
pub fn server_frames(data: &[u8]) {
    play(data);
}

fn play(data: &[u8]) -> Cluster<Map> {
    let mut bytes = Bytes::new(data);
    let settings = Settings::new()
        .command_bytes_max(1024)
        .window_bytes(16 << 10)
        .snapshot_log_bytes_min([8 << 10, 64 << 10][bytes.below(2)]);
    let mut cluster = Cluster::with_settings(NODES as u64, settings, 0, |_| Map::default());
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        operate(&mut cluster, operation, &mut bytes);
        cluster.run_for(Duration::ZERO);
        check(&cluster);
    }
    cluster.run_for(Duration::from_millis(300));
    check(&cluster);
    cluster
}

fn check(cluster: &Cluster<Map>) {
    for id in 1..=NODES as u64 {
        let stop = cluster.stop_reason(id);
        let is_bug = matches!(stop, Some(Stop::Panicked(_) | Stop::Internal(_)));
        assert!(!is_bug, "{cluster:?}");
    }
    let in_flight: usize = cluster.frames().map(|(_, _, frame)| frame.len()).sum();
    assert!(in_flight <= IN_FLIGHT_BYTES_MAX, "{in_flight} bytes");
}

fn node(bytes: &mut Bytes<'_>) -> u64 {
    1 + bytes.below(NODES) as u64
}

fn operate(cluster: &mut Cluster<Map>, operation: u8, bytes: &mut Bytes<'_>) {
    let id = node(bytes);
    match operation % 16 {
        0 => cluster.run_for(Duration::from_millis(4 * u64::from(bytes.u8()))),
        // One hop, so that the answers are in flight.
        1 | 2 => cluster.run_for(Duration::from_micros(100)),
        3..=5 => call(cluster, id, bytes),
        6..=8 => inject_damaged(cluster, bytes),
        9 => {
            let (from, len) = (node(bytes), bytes.below(100));
            cluster.inject(from, id, bytes.take(len));
        }
        10 | 11 => forge_command(cluster, id, bytes),
        12 => {
            forge_snapshot(cluster, id, bytes);
            restart(cluster, id);
        }
        13 => cluster.kill(id),
        14 => restart(cluster, id),
        _ => {
            cluster.wipe(id);
            restart(cluster, id);
            // Until the first chunk of a snapshot is in flight, if one comes.
            let until = cluster.elapsed() + Duration::from_secs(1);
            let is_chunk = |(_, to, frame): (u64, u64, &[u8])| {
                let message = raft_core::wire::decode(frame);
                to == id
                    && message.is_ok_and(|it| matches!(it.body, raft_core::message::Body::Chunk(_)))
            };
            cluster.run_until(|it| it.elapsed() >= until || it.frames().any(is_chunk));
        }
    }
}

fn restart(cluster: &mut Cluster<Map>, id: u64) {
    if let Err(error) = cluster.try_restart(id) {
        let stop = error.get_ref().and_then(|it| it.downcast_ref());
        assert!(!matches!(stop, Some(Stop::Panicked(_))), "{error}");
    }
}

fn call(cluster: &Cluster<Map>, id: u64, bytes: &mut Bytes<'_>) {
    if cluster.stop_reason(id).is_some() {
        return;
    }
    let (handle, key) = (cluster.handle(id), bytes.u8());
    let command = (key % 8, "x".repeat(4 * usize::from(key)));
    match bytes.below(12) {
        0..=3 => drop(handle.execute(&command)),
        4..=6 => drop(handle.execute_once([key % 4], &command)),
        7 => drop(handle.read(|map| map.0.len())),
        8 => drop(handle.add(node(bytes), "somewhere")),
        9 => drop(handle.demote(node(bytes))),
        10 => drop(handle.remove(node(bytes))),
        _ => drop(handle.transfer(None)),
    }
}

/// Overwrites, shortens or extends the bytes in up to four places.
pub(crate) fn damage(target: &mut Vec<u8>, bytes: &mut Bytes<'_>) {
    for _ in 0..bytes.below(5) {
        let at = usize::from(bytes.u8()).min(target.len());
        match bytes.below(4) {
            0 => target.truncate(at),
            1 => drop(target.splice(at..at, bytes.take(4).to_vec())),
            kind => {
                let mut old = [0; 8];
                (old.iter_mut().zip(&target[at..])).for_each(|(old, byte)| *old = *byte);
                let new = bytes.number(u64::from_le_bytes(old)).to_le_bytes();
                let new = &new[..if kind == 2 { 4 } else { 8 }];
                (target[at..].iter_mut().zip(new)).for_each(|(byte, new)| *byte = *new);
            }
        }
    }
}

/// A damaged copy of a frame overtakes the frame.
fn inject_damaged(cluster: &mut Cluster<Map>, bytes: &mut Bytes<'_>) {
    let chosen = bytes.below(cluster.frames().count().max(1));
    let frame = cluster.frames().nth(chosen);
    if let Some((from, to, mut frame)) = frame.map(|(from, to, it)| (from, to, it.to_vec())) {
        damage(&mut frame, bytes);
        cluster.inject(from, to, &frame);
    }
}

/// A forwarded command for the right cluster and term, with any envelope.
fn forge_command(cluster: &mut Cluster<Map>, id: u64, bytes: &mut Bytes<'_>) {
    let Some(raft) = cluster.raft(id) else {
        return;
    };
    let mut frame = vec![7];
    frame.extend(raft.group().value().to_le_bytes());
    frame.extend(raft.term().value().to_le_bytes());
    frame.extend(u32::from(bytes.u8()).to_le_bytes());
    frame.extend((bytes.number(0) as u32).to_le_bytes());
    let kind = 1 + bytes.below(3) as u8;
    let mut envelope = [&[kind][..], &[0; 25]].concat();
    envelope.extend_from_slice(match kind {
        1 => b"\x92\x01\xa1x",
        2 => b"\xff\xff\xff\xff\xff\xff\xff\xff\x01k\x92\x01\xa1x",
        _ => &[0; 9],
    });
    let len = bytes.below(16);
    envelope.extend_from_slice(bytes.take(len));
    damage(&mut envelope, bytes);
    frame.append(&mut envelope);
    let to = raft.leader().map_or(id, |leader| leader.value());
    cluster.inject(id, to, &frame);
}

/// Changes the contents of a node's snapshots, and gives their blocks the right checksums.
fn forge_snapshot(cluster: &mut Cluster<Map>, id: u64, bytes: &mut Bytes<'_>) {
    cluster.kill(id);
    let mut directory = cluster.directory(id);
    for name in directory
        .files()
        .keys()
        .filter(|it| it.starts_with("snapshot"))
    {
        let mut reader = Reader::open(&mut directory, name).expect("a whole file");
        let mut contents = vec![0; reader.size() as usize];
        (reader.read_at(&mut directory, 0, &mut contents)).expect("a whole file");
        damage(&mut contents, bytes);
        let mut writer = Writer::new("forged");
        writer
            .write(&mut directory, &contents)
            .expect("a healthy disk");
        writer.finish(&mut directory, name).expect("a healthy disk");
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn forged_commands_and_snapshots_reach_their_decoders() {
        let cluster = play(&harness::corpus::committed("server_frames")["unreadable-command"]);
        assert_matches!(cluster.stop_reason(1), Some(Stop::State(_)));
        let mut cluster = play(&harness::corpus::committed("server_frames")["short-snapshot"]);
        let error = cluster.try_restart(1).unwrap_err().to_string();
        assert!(error.contains("cannot be used"), "{error}");
    }
}
