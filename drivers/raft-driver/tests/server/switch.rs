//! A custom transport within the process, which can cut nodes off and hold frames back.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use raft_driver::NodeId;
use raft_driver::server::{Inbox, Transport};

/// Decides whether a frame from one node to another is delivered.
type Filter = Box<dyn FnMut(u64, u64, &[u8]) -> bool + Send>;

#[derive(Default)]
struct Inner {
    /// By address.
    inboxes: BTreeMap<String, Inbox>,
    filter: Option<Filter>,
}

#[derive(Clone, Default)]
pub(super) struct Switch(Arc<Mutex<Inner>>);

impl Switch {
    pub(super) fn port(&self, id: u64, address: &str) -> Port {
        Port {
            switch: self.clone(),
            id,
            address: address.into(),
            frame_bytes_max: 64 << 20,
            queued: Vec::new(),
        }
    }

    pub(super) fn filter(&self, passes: impl FnMut(u64, u64, &[u8]) -> bool + Send + 'static) {
        self.0.lock().unwrap().filter = Some(Box::new(passes));
    }

    /// Cuts each of these nodes off from all others.
    pub(super) fn isolate(&self, ids: &[u64]) {
        let ids = ids.to_vec();
        self.filter(move |from, to, _| !ids.contains(&from) && !ids.contains(&to));
    }

    /// Tells the nodes at all addresses that the process of this node has ended.
    pub(super) fn report_down(&self, id: u64) {
        for inbox in self.0.lock().unwrap().inboxes.values() {
            inbox.peer_down(NodeId::new(id));
        }
    }

    pub(super) fn heal(&self) {
        self.isolate(&[]);
    }
}

/// It finds nodes by their address alone, and delivers only when it is flushed.
pub(super) struct Port {
    switch: Switch,
    id: u64,
    address: String,
    pub(super) frame_bytes_max: usize,
    queued: Vec<(u64, String, Vec<u8>)>,
}

impl Transport for Port {
    fn start(&mut self, inbox: Inbox) -> io::Result<()> {
        let mut switch = self.switch.0.lock().unwrap();
        match switch.inboxes.contains_key(&self.address) {
            true => return Err(io::Error::new(io::ErrorKind::AddrInUse, "it is plugged in")),
            false => switch.inboxes.insert(self.address.clone(), inbox),
        };
        Ok(())
    }

    fn send(&mut self, to: NodeId, address: Option<&str>, frame: &[u8]) {
        assert!(frame.len() <= self.frame_bytes_max, "{}", frame.len());
        let queued = address.map(|address| (to.value(), address.into(), frame.into()));
        self.queued.extend(queued);
    }

    fn probe(&mut self, address: &str, frame: &[u8]) {
        self.send(NodeId::new(0), Some(address), frame);
    }

    fn flush(&mut self) {
        let switch = &mut *self.switch.0.lock().unwrap();
        for (to, address, frame) in self.queued.drain(..) {
            let passes = (switch.filter.as_mut()).is_none_or(|it| it(self.id, to, &frame));
            if let Some(inbox) = switch.inboxes.get(&address).filter(|_| passes) {
                inbox.deliver(NodeId::new(self.id), &frame);
            }
        }
    }

    fn frame_bytes_max(&self) -> usize {
        self.frame_bytes_max
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.switch.0.lock().unwrap().inboxes.remove(&self.address);
    }
}
