//! What a host shares with other threads: its mailbox, its groups by name, and its status.

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use node_io::peer::Predecessor;

use super::super::call::Reply;
use super::super::shared::Shared;
use super::super::sync::{Mutex, lock};
use super::Status;
use super::checks::Order;
use super::task::Task;
use crate::server::Error;
use crate::server::prelude::*;

#[derive(Default)]
pub(super) struct Mail {
    /// The seats of replicas that have mail of their own.
    pub(super) woken: Vec<u32>,
    pub(super) done: Vec<Task>,
    pub(super) calls: Vec<(Order, Reply, Duration)>,
    /// The cluster whose backups are being restored.
    pub(super) predecessor: Option<Predecessor>,
}

#[derive(Default)]
struct Mailbox {
    mail: Mail,
    has_news: bool,
    /// The loop waits, and has not been woken.
    is_asleep: bool,
}

/// A group, as this host's catalog has it.
pub(super) struct Listing {
    pub(super) id: u32,
    pub(super) kind: String,
    pub(super) hosts: Vec<u64>,
    pub(super) is_formed: bool,
    pub(super) is_settled: bool,
    /// Of its replica here.
    pub(super) shared: Option<Arc<Shared>>,
}

pub(crate) struct Board {
    /// Only for the host's shutdown, its reason to stop, and the limit of its own calls.
    pub(crate) life: Arc<Shared>,
    mailbox: Mutex<Mailbox>,
    waker: OnceLock<Arc<dyn Fn() + Send + Sync>>,
    pub(super) groups: Mutex<BTreeMap<String, Listing>>,
    pub(super) status: Mutex<Status>,
}

impl Board {
    pub(super) fn new(life: Shared) -> Arc<Self> {
        let board = Arc::new(Board {
            status: Mutex::new(Status::new(life.id.value())),
            life: Arc::new(life),
            mailbox: Mutex::default(),
            waker: OnceLock::new(),
            groups: Mutex::default(),
        });
        board.life.set_waker(board.waker_for(None));
        board.life.fall_asleep();
        board
    }

    pub(crate) fn set_waker(&self, waker: Arc<dyn Fn() + Send + Sync>) {
        self.waker.get_or_init(|| waker);
    }

    /// What wakes the loop, and tells it that a replica has mail.
    pub(super) fn waker_for(self: &Arc<Self>, seat: Option<u32>) -> Arc<dyn Fn() + Send + Sync> {
        let board = Arc::downgrade(self);
        Arc::new(move || {
            if let Some(board) = board.upgrade() {
                board.post(|mail| mail.woken.extend(seat));
            }
        })
    }

    fn post(&self, add: impl FnOnce(&mut Mail)) {
        let mut mailbox = lock(&self.mailbox);
        add(&mut mailbox.mail);
        mailbox.has_news = true;
        let must_wake = mem::take(&mut mailbox.is_asleep);
        drop(mailbox);
        if must_wake && let Some(wake) = self.waker.get() {
            wake();
        }
    }

    pub(crate) fn post_done(&self, task: Task) {
        self.post(|mail| mail.done.push(task));
    }

    pub(super) fn post_call(&self, order: Order, reply: Reply, timeout: Duration) {
        self.post(|mail| mail.calls.push((order, reply, timeout)));
        // The loop has set the reason before it looked for the last time.
        self.fail_calls();
    }

    pub(super) fn post_predecessor(&self, predecessor: Predecessor) {
        self.post(|mail| mail.predecessor = Some(predecessor));
    }

    /// Fails the calls in the mailbox if the host has stopped.
    pub(super) fn fail_calls(&self) {
        if let Some(stop) = self.life.stop() {
            let calls = mem::take(&mut lock(&self.mailbox).mail.calls);
            (calls.iter()).for_each(|(_, reply, _)| reply.fail(Error::Stopped(stop.clone())));
        }
    }

    /// Says whether the loop may wait. If so, the next mail wakes it.
    pub(crate) fn fall_asleep(&self) -> bool {
        let mut mailbox = lock(&self.mailbox);
        mailbox.is_asleep = !mailbox.has_news;
        mailbox.is_asleep
    }

    /// Swaps the mail with an empty one.
    pub(super) fn collect(&self, into: &mut Mail) {
        let mut mailbox = lock(&self.mailbox);
        (mailbox.is_asleep, mailbox.has_news) = (false, false);
        mem::swap(&mut mailbox.mail, into);
    }
}
