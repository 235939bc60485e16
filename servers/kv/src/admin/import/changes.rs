//! Learns which keys change at the source of an import, from `CLIENT TRACKING ON BCAST`.
//!
//! The import starts a [`Tracker`] before it reads the first key. It then takes the names of the
//! changed keys from time to time, and copies those keys again.
//!
//! Tracking needs no configuration, and names each key that is written, deleted, evicted or
//! expired. It does not report changes of consumer groups or `XSETID`, so the caller has to poll
//! streams.

use core::time::Duration;
use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::thread;

use anyhow::{Context as _, Result, ensure};

use super::client::{Client, Map, Side};
use super::reply::{bytes, field, figure, items};
use crate::base::lock;
use crate::io::client::Lost;

/// Notifications are read this often, so that they do not pile up in the source's memory.
const DRAIN_INTERVAL: Duration = Duration::from_millis(100);

/// A set of key names.
pub(super) type Names = HashSet<Box<[u8]>>;

/// The connections on which tracking is on, and the names that they have delivered.
struct Listener {
    client: Client,
    /// The keys that have changed since [`Tracker::take`] last ran. `None` after a flush or a lost
    /// connection, when any key may have changed.
    changed: Option<Names>,
}

impl Listener {
    /// Adds the notifications that have arrived to `changed`.
    fn drain(&mut self) {
        let Some(changed) = &mut self.changed else {
            return;
        };

        // A notification is `invalidate` with a list of keys, or with null after a flush.
        let mut is_flushed = false;
        let drained = self.client.drain(|push| match push.get(1).and_then(items) {
            Some(names) => changed.extend(names.iter().filter_map(bytes).map(Box::from)),
            None => is_flushed = true,
        });
        if is_flushed || drained.is_err() {
            self.changed = None;
        }
    }
}

/// Collects the names of changed keys until it is dropped.
pub(super) struct Tracker {
    listener: Arc<Mutex<Listener>>,
    /// The source's topology when tracking began.
    topology: (Map, Vec<u64>),
}

/// Returns the source's masters with their slots, and each master's count of `SWAPDB` calls. The
/// notifications are complete only while both stay the same.
///
/// Fails if a node is a replica, or if a slot is being moved.
fn topology(source: &mut Client) -> Result<(Map, Vec<u64>)> {
    source.confirm()?;
    let infos = source.ask_all("INFO replication")?;
    for (info, node) in infos.iter().zip(&source.map.masters) {
        ensure!(
            field(info, "role") == Some("master"),
            "the source at {node} is a replica, and may lack writes: give --from its master"
        );
    }

    // During a resharding, a slot's keys may already be at a master that owns no slot, and so is
    // not in the map. `CLUSTER NODES` marks a migrating slot with `->-`.
    if field(&source.ask_all("INFO cluster")?[0], "cluster_enabled") == Some("1") {
        let views = source.ask_all("CLUSTER NODES")?;
        ensure!(
            !views.iter().any(|nodes| nodes.contains("->-")),
            Lost("a slot of the source is being moved: finish its resharding".into())
        );
    }

    let swaps = |info: &String| figure(field(info, "cmdstat_swapdb").unwrap_or(""), "calls");
    let swaps = source
        .ask_all("INFO commandstats")?
        .iter()
        .map(swaps)
        .collect();
    Ok((source.map.clone(), swaps))
}

impl Tracker {
    /// Turns tracking on at all masters, over connections of its own.
    pub(super) fn start(source: &Arc<Side>) -> Result<Self> {
        let mut client = source.connect()?;
        let topology = topology(&mut client)?;
        // With RESP3, notifications arrive as push messages on the same connection.
        for line in ["HELLO 3", "CLIENT TRACKING ON BCAST"] {
            let needs = || format!("the source has to be Redis 6.2 or Valkey, and allow {line}");
            client.ask_all(line).with_context(needs)?;
        }

        let changed = Some(Names::new());
        let listener = Arc::new(Mutex::new(Listener { client, changed }));

        // The thread holds a weak reference, so that it ends when the tracker is dropped.
        let weak = Arc::downgrade(&listener);
        thread::spawn(move || {
            while weak
                .upgrade()
                .map(|listener| lock(&listener).drain())
                .is_some()
            {
                thread::sleep(DRAIN_INTERVAL);
            }
        });
        Ok(Self { listener, topology })
    }

    /// Returns the keys of all writes that were acknowledged since the last call. Returns `None` if
    /// notifications may have been lost; the caller then needs a new tracker.
    pub(super) fn take(&self, source: &mut Client) -> Result<Option<Names>> {
        let mut listener = lock(&self.listener);
        // A drain reads up to the reply to a `PING`. But the server sends notifications only at the
        // end of an iteration of its event loop, so that reply can overtake the notification of an
        // earlier write. The second drain gets such a notification.
        listener.drain();
        listener.drain();
        if topology(source)? != self.topology {
            listener.changed = None;
        }
        Ok(listener.changed.as_mut().map(core::mem::take))
    }
}
