//! Clients that wait for data: `XREAD` and `XREADGROUP` with `BLOCK`, and the blocking [pops](pop).
//!
//! Only the serving node knows that a client is blocked. It runs the request as if it had no
//! `BLOCK`. If the reply is null, it withholds it and retries when the map has data for the client.
//! So waiting adds nothing to the log, and every reply is that of an ordinary request. The first
//! attempt of `XREADGROUP` is a log entry even if it finds nothing, because it records that the
//! consumer was seen.
//!
//! When many consumers of one group wait, they do not all retry for one new entry. A consumer
//! retries only if the stream has more new entries than the others are already requesting; see
//! `demands`.
//!
//! The client's connection owns a `Blocked`, and polls it until it is done. Each run of the request
//! is an *attempt*, which passes through admission control to the replication engine. The *map* is
//! the replicated key-value state.

mod demands;
mod pop;

use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::rc::{Rc, Weak};

use hashring::handoff::Access;
use tokio::time::{Instant, Sleep, sleep};

use super::admit::Admission;
use super::gate::{self, Verdict};
use super::quota::Quota;
use crate::base::backlog::Backlog;
use crate::base::outbox::Outbox;
use crate::io::session::Consistency;
use crate::replicate::replica::{Replica, Taken};
use crate::state::answer::{PendingRead, Reply};
use crate::state::command::{self, Block, Command, Write};
use crate::state::store::{Mark, slot_of};
use crate::state::types::stream::{Following, GroupRead};
use demands::Demand;
pub(crate) use demands::Demands;
pub(crate) use pop::Pop;
use resp::Protocol;
use resp::decode::OwnedArgs;
use resp::encode::Encoder;

/// How often a blocked client checks whether this node still leads, and whether a key has expired.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The extension of a pop's timeout while the clients ahead of it are being served.
const GRACE: Duration = Duration::from_millis(5);
/// The replies to an attempt that found nothing: the nulls of RESP2 and RESP3, and the empty array
/// that answers the empty read with which an idle pop checks that the map is up to date.
const EMPTY_REPLIES: [&[u8]; 4] = [b"*-1\r\n", b"$-1\r\n", b"_\r\n", b"*0\r\n"];

/// A client that waits for data. Its connection takes no further requests meanwhile.
#[derive(Debug)]
pub(crate) struct Blocked {
    request: Request,
    protocol: Protocol,
    /// When the request times out; `None` if it waits forever.
    deadline: Option<Instant>,
    /// Wakes the task at the deadline, and for the periodic checks.
    timer: Pin<Box<Sleep>>,
    phase: Phase,
    /// The connection has ended the wait; see `give_up`.
    has_given_up: bool,
    /// An attempt could not be made, because the engine had no room or the slot was moving.
    has_stalled: bool,
    /// Receives the reply to each attempt, so that a null can be withheld from the client.
    answers: Rc<Outbox>,
    /// Wakes the task when one of the request's keys changes.
    mark: Option<Mark>,
    /// The stream entries that the attempt in flight asks for.
    demand: Option<Demand>,
    /// Counts this client in `Demands::blocked` until it is dropped.
    _presence: Weak<()>,
    /// The node's memory limit, which applies to the attempts.
    quota: Rc<Quota>,
}

/// The command in which a client is blocked.
#[derive(Debug)]
pub(crate) enum Request {
    /// `XREAD`.
    Follow(Rc<Following>, Consistency),
    /// `XREADGROUP`: its arguments, and the demands that it shares with the other consumers.
    ReadGroup(OwnedArgs, Demands),
    /// A blocking pop from lists or sorted sets.
    Pop(Pop),
}

/// The state of a blocked request's attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The first attempt is still to be made. The request cannot time out before that is answered.
    New,
    /// Another attempt is to be made.
    Due,
    /// An attempt is in flight.
    InFlight,
    /// The last attempt found nothing.
    Waiting,
}

/// The result of polling a blocked client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The client has its reply.
    Done,
    /// The client waits for a request in flight.
    InFlight,
    /// There is no data for the client yet.
    Waiting,
    /// The engine has no room for the request now.
    NoRoom,
}

impl Blocked {
    /// Blocks a client in `request`. It counts among the node's blocked clients in `demands`, its
    /// replies count in the node's `backlog`, and its attempts are subject to `quota`.
    pub(crate) fn new(
        request: Request,
        block: Block,
        protocol: Protocol,
        demands: &Demands,
        backlog: &Backlog,
        quota: &Rc<Quota>,
    ) -> Self {
        let answers = Rc::<Outbox>::default();
        answers.join(backlog);
        let (deadline, first_check) = match block {
            Block::For(time) => (Instant::now().checked_add(time), time.min(CHECK_INTERVAL)),
            Block::Forever => (None, CHECK_INTERVAL),
        };
        Self {
            request,
            protocol,
            deadline,
            timer: Box::pin(sleep(first_check)),
            phase: Phase::New,
            has_given_up: false,
            has_stalled: false,
            answers,
            mark: None,
            demand: None,
            _presence: Rc::downgrade(&demands.waiting),
            quota: Rc::clone(quota),
        }
    }

    /// Ends the wait for data. The reply to an attempt in flight is still awaited.
    pub(crate) fn give_up(&mut self) {
        self.has_given_up = true;
    }

    /// Whether the client is between attempts, with no result so far. Its connection then checks
    /// whether the client has disconnected before the next attempt.
    pub(crate) fn is_idle(&self) -> bool {
        match self.phase {
            Phase::New => self.has_stalled && self.is_unsent_pop(),
            Phase::Waiting | Phase::Due => true,
            Phase::InFlight => false,
        }
    }

    /// Whether the request is a pop with no attempt in flight.
    pub(crate) fn is_unsent_pop(&self) -> bool {
        matches!(self.request, Request::Pop(_)) && self.phase != Phase::InFlight
    }

    /// Advances the request as far as possible. The final reply goes to `outbox`.
    pub(crate) fn poll(
        &mut self,
        engine: &mut dyn Replica,
        outbox: &Outbox,
        context: &mut Context<'_>,
    ) -> Progress {
        if let (Phase::New, Request::Pop(pop)) = (self.phase, &mut self.request) {
            pop.enqueue(context.waker());

            // Whether to propose the pop is decided from the map, which must first contain the
            // client's own earlier writes. Their replies wake the task.
            if outbox.waiting() > 0 {
                return Progress::InFlight;
            }
        }

        // Step through the phases until the request has to wait, or has its reply. `null` is the
        // reply to a request that has timed out or given up.
        let mut null = Vec::new();
        Encoder::new(&mut null, self.protocol).null_array();
        let reply = loop {
            let phase = self.phase;
            let verdict = self.check_slot(engine);

            // An attempt in flight may still take effect, so its reply must be awaited.
            if let Verdict::Refuse(text) = &verdict
                && phase != Phase::InFlight
            {
                break format!("-{text}\r\n").into_bytes();
            }

            match phase {
                _ if self.has_given_up && self.is_idle() => break null,
                Phase::New | Phase::Due
                    if verdict == Verdict::Pass && self.attempt(engine) == Taken::Yes =>
                {
                    self.phase = Phase::InFlight
                }
                Phase::InFlight => match self.answers.poll_take(context) {
                    Poll::Pending => return Progress::InFlight,
                    Poll::Ready(answer) if !EMPTY_REPLIES.contains(&&*answer) => break answer,
                    Poll::Ready(_) => {
                        self.phase = Phase::Waiting;
                        // Dropping the demand wakes the consumers that held back for it.
                        self.demand = None;
                        if let Request::Pop(pop) = &mut self.request {
                            pop.enqueue(context.waker());

                            // Yield before the next attempt, so that the connection can check
                            // whether the client has disconnected meanwhile.
                            context.waker().wake_by_ref();
                            return Progress::InFlight;
                        }
                    }
                },
                Phase::Due | Phase::Waiting if self.has_timed_out(engine, context) => break null,
                // The attempt was not made: the engine has no room, or the shard makes it wait.
                Phase::New | Phase::Due => {
                    self.has_stalled = true;
                    return Progress::NoRoom;
                }
                Phase::Waiting if self.is_worth_retrying(engine, context.waker()) => {
                    self.phase = Phase::Due
                }
                Phase::Waiting => {
                    self.watch(engine, context.waker());
                    return Progress::Waiting;
                }
            }
        };
        outbox.reply(|out| out.extend_from_slice(&reply));
        Progress::Done
    }

    /// Checks whether this shard still serves the request's slot, which may have begun to move to
    /// another shard during the wait.
    fn check_slot(&self, engine: &dyn Replica) -> Verdict {
        let (key, access) = match &self.request {
            _ if engine.store().shard().is_none() => return Verdict::Pass,
            Request::Follow(following, _) => (following.keys().next(), Access::Read),
            Request::Pop(pop) => (pop.keys().next(), Access::Write),
            Request::ReadGroup(args, _) => (
                group_read(args).and_then(|read| read.keys.iter().next()),
                Access::Write,
            ),
        };
        key.map_or(Verdict::Pass, |key| {
            gate::judge(engine, slot_of(key), access)
        })
    }

    /// Makes one attempt, whose reply goes to `self.answers`.
    fn attempt(&mut self, engine: &mut dyn Replica) -> Taken {
        let answers = &self.answers;
        let protocol = self.protocol;
        let quota = &*self.quota;
        let admission = |engine| Admission {
            engine,
            quota,
            outbox: answers,
            protocol,
        };

        match &mut self.request {
            Request::Pop(pop) => pop.attempt(admission(engine)),
            Request::Follow(..) if engine.is_loading() => Taken::NoRoom,
            Request::Follow(following, Consistency::Local) => {
                let store = engine.store();
                let now = engine.time().time;
                answers.answer(protocol, |encoder| following.answer(store, now, encoder));
                Taken::Yes
            }
            Request::Follow(following, Consistency::Linearizable) => {
                let pending_read = PendingRead::Following(Rc::clone(following));
                admission(engine).read(pending_read, following.keys().next())
            }
            Request::ReadGroup(args, _) => group_read(args).map_or(Taken::Yes, |read| {
                admission(engine).write(&Write::ReadGroup(read, None), Reply::default())
            }),
        }
    }

    /// Whether the request has timed out. If not, the timer wakes the task for the next check.
    fn has_timed_out(&mut self, engine: &dyn Replica, context: &mut Context<'_>) -> bool {
        loop {
            let now = Instant::now();
            if self.deadline.is_some_and(|deadline| deadline <= now) {
                // A null reply would claim that the keys were empty. If they have items, wait until
                // the clients ahead in the queue have been served.
                let has_supply =
                    matches!(&self.request, Request::Pop(pop) if pop.has_supply(engine));
                if !has_supply {
                    return true;
                }
                self.deadline = Some(now + GRACE);
                self.timer.as_mut().reset(now + GRACE);
            }

            // A timer that has fired is set again, and then polled again to register the waker.
            if self.timer.as_mut().poll(context).is_pending() {
                return false;
            }
            let next = now + CHECK_INTERVAL;
            self.timer
                .as_mut()
                .reset(self.deadline.map_or(next, |deadline| deadline.min(next)));
        }
    }

    /// Whether another attempt would get a reply other than null: data, an error, or a redirection
    /// to another leader.
    fn is_worth_retrying(&mut self, engine: &dyn Replica, waker: &Waker) -> bool {
        let store = engine.store();
        let now = engine.time().time;
        match &self.request {
            Request::Follow(following, Consistency::Local) => following.has_new_entries(store, now),
            // All other requests need the leader, so the attempt will be redirected.
            _ if !engine.leads() => true,
            Request::Follow(following, _) => following.has_new_entries(store, now),
            Request::Pop(pop) => pop.is_due(engine),
            Request::ReadGroup(args, demands) => {
                self.demand =
                    group_read(args).and_then(|read| demands.add(&read, store, now, waker));
                self.demand.is_some()
            }
        }
    }

    /// Arranges for the next change of one of the request's keys to wake the task.
    fn watch(&mut self, engine: &mut dyn Replica, waker: &Waker) {
        if let Request::Pop(pop) = &mut self.request {
            pop.has_waited = true;
            // Only the first client of a queue watches the keys. It wakes the next one.
            if !pop.is_first_anywhere() {
                return;
            }
        }

        // A mark that has not fired is still registered for all keys.
        if self.mark.as_ref().is_some_and(|mark| !mark.is_touched()) {
            return;
        }

        let mark = self.mark.insert(Mark::waking(waker));
        match &self.request {
            Request::Pop(pop) => pop.keys().for_each(|key| engine.watch(key, mark)),
            Request::Follow(following, _) => {
                following.keys().for_each(|key| engine.watch(key, mark))
            }
            Request::ReadGroup(args, _) => {
                let keys = group_read(args)
                    .into_iter()
                    .flat_map(|read| read.keys.iter());
                keys.for_each(|key| engine.watch(key, mark));
            }
        }
    }
}

/// Parses the stored arguments of an `XREADGROUP` again. They were valid when the request arrived.
fn group_read(args: &OwnedArgs) -> Option<GroupRead<'_>> {
    match command::parse(args.args()) {
        Ok(Command::Write(Write::ReadGroup(read, _))) => Some(read),
        _ => None,
    }
}
