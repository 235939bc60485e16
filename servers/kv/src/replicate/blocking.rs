//! Clients that wait for data: `XREAD` and `XREADGROUP` with `BLOCK`, and the blocking [pops](pop).
//!
//! Only the serving node knows that a client is blocked. It runs the request as if it had no
//! `BLOCK`. If the reply is null, it withholds it and retries when the map has data for the client.
//! So waiting adds nothing to the log, and every reply is that of an ordinary request. The first
//! attempt of `XREADGROUP` is a log entry even if it finds nothing, because it records that the
//! consumer was seen.
//!
//! When many consumers of one group wait, they do not all retry for one new entry. A consumer
//! retries only if the stream has more new entries than the others are already requesting.

mod pop;

use core::cell::RefCell;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::collections::HashMap;
use std::rc::{Rc, Weak};

use hashring::handoff::Access;
use tokio::time::{Instant, Sleep, sleep};

use super::admit::Admission;
use super::gate::{self, Verdict};
use super::quota::Quota;
use crate::base::backlog::Backlog;
use crate::base::outbox::Outbox;
use crate::base::timestamp::Timestamp;
use crate::io::session::{ClientSession, Consistency};
use crate::replicate::replica::{Replica, Taken};
use crate::state::answer::{Inquiry, Reply};
use crate::state::command::{self, Block, Command, Write};
use crate::state::store::{Mark, Store, slot_of};
use crate::state::types::TypedChange;
use crate::state::types::stream::{BATCH_LEN_MAX, Follow, Following, GroupRead, Stream};
use pop::{Lines, Pop};
use resp::Protocol;
use resp::decode::{Args, OwnedArgs};
use resp::encode::Encoder;

/// How often a client that waits looks whether this node still leads, and whether a key has expired.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// By how much the timeout of a pop is put off while those before it are being served.
const GRACE: Duration = Duration::from_millis(5);
/// The answers of an attempt that found nothing: the nulls of both protocols, and an empty read.
const NOTHING: [&[u8]; 4] = [b"*-1\r\n", b"$-1\r\n", b"_\r\n", b"*0\r\n"];

/// A client that waits. Its connection takes no further requests meanwhile.
#[derive(Debug)]
pub(crate) struct Blocked {
    request: Request,
    protocol: Protocol,
    deadline: Option<Instant>,
    alarm: Pin<Box<Sleep>>,
    phase: Phase,
    has_given_up: bool,
    /// There has been no room for its request.
    has_stalled: bool,
    /// Where the answer to each attempt arrives.
    answers: Rc<Outbox>,
    mark: Option<Mark>,
    /// What the attempt that is on its way asks for.
    demand: Option<Demand>,
    /// Counts it among the clients that wait.
    presence: Weak<()>,
    quota: Rc<Quota>,
}

#[derive(Debug)]
enum Request {
    Follow(Rc<Following>, Consistency),
    ReadGroup(OwnedArgs, Demands),
    Pop(Pop),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The request is to be made for the first time. Before that is answered, the time cannot be over.
    New,
    /// It is to be made again.
    Due,
    /// It is on its way.
    Asked,
    /// There was nothing.
    Waiting,
}

/// How far a client that waits has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// It has its reply.
    Done,
    /// A request is on its way.
    Asked,
    /// There is nothing for it.
    Waiting,
    /// There is no room for its request now.
    NoRoom,
}

impl Blocked {
    /// A client that said `XREAD`.
    pub(crate) fn follow(follow: &Follow<'_>, block: Block, session: &ClientSession) -> Self {
        let request = Request::Follow(Rc::new(Following::new(follow)), session.consistency());
        Self::new(request, block, session)
    }

    /// A client that said `XREADGROUP` in these words.
    pub(crate) fn read_group(
        args: Args<'_>,
        block: Block,
        session: &ClientSession,
        demands: &Demands,
    ) -> Self {
        Self::new(
            Request::ReadGroup(args.to_owned(), demands.clone()),
            block,
            session,
        )
    }

    /// A client that asked for a blocking pop in these words.
    pub(crate) fn pop(
        args: Args<'_>,
        (key, change): (&[u8], TypedChange<'_>),
        block: Block,
        session: &ClientSession,
        demands: &Demands,
    ) -> Self {
        let pop = Pop::new(args, key, &change, &demands.lines);
        Self::new(Request::Pop(pop), block, session)
    }

    fn new(request: Request, block: Block, session: &ClientSession) -> Self {
        let (deadline, first_look) = match block {
            Block::For(time) => (Instant::now().checked_add(time), time.min(LOOK_INTERVAL)),
            Block::Forever => (None, LOOK_INTERVAL),
        };
        Self {
            request,
            protocol: session.protocol(),
            deadline,
            alarm: Box::pin(sleep(first_look)),
            phase: Phase::New,
            has_given_up: false,
            has_stalled: false,
            answers: Rc::default(),
            mark: None,
            demand: None,
            presence: Weak::new(),
            quota: Rc::default(),
        }
    }

    /// Counts it among the clients of a node that wait, and its answers among their replies.
    pub(crate) fn enrol(
        mut self,
        demands: &Demands,
        backlog: &Backlog,
        quota: &Rc<Quota>,
    ) -> Box<Self> {
        self.presence = Rc::downgrade(&demands.waiting);
        self.answers.join(backlog);
        self.quota = Rc::clone(quota);
        Box::new(self)
    }

    /// The client waits no longer than for an answer that is on its way.
    pub(crate) fn give_up(&mut self) {
        self.has_given_up = true;
    }

    /// Whether it has found nothing so far. Its connection then looks whether the client has gone
    /// before the next attempt.
    pub(crate) fn is_idle(&self) -> bool {
        match self.phase {
            Phase::New => self.has_stalled && self.is_unsent_pop(),
            Phase::Waiting | Phase::Due => true,
            Phase::Asked => false,
        }
    }

    /// Whether it is a pop with no attempt in flight.
    pub(crate) fn is_unsent_pop(&self) -> bool {
        matches!(self.request, Request::Pop(_)) && self.phase != Phase::Asked
    }

    /// Does what is possible. The reply goes to `outbox`.
    pub(crate) fn poll(
        &mut self,
        engine: &mut dyn Replica,
        outbox: &Outbox,
        context: &mut Context<'_>,
    ) -> Progress {
        if let (Phase::New, Request::Pop(pop)) = (self.phase, &mut self.request) {
            pop.line_up(context.waker());
            // The map has to show the client's own earlier writes. Their replies wake it.
            if outbox.waiting() > 0 {
                return Progress::Asked;
            }
        }
        let mut null = Vec::new();
        Encoder::new(&mut null, self.protocol).null_array();
        let reply = loop {
            let phase = self.phase;
            let verdict = self.judge(engine);
            if let (Verdict::Refuse(text), false) = (&verdict, phase == Phase::Asked) {
                break format!("-{text}\r\n").into_bytes();
            }
            match phase {
                _ if self.has_given_up && self.is_idle() => break null,
                Phase::New | Phase::Due
                    if verdict == Verdict::Pass && self.ask(engine) == Taken::Yes =>
                {
                    self.phase = Phase::Asked
                }
                Phase::Asked => match self.answers.poll_take(context) {
                    Poll::Pending => return Progress::Asked,
                    Poll::Ready(answer) if !NOTHING.contains(&&*answer) => break answer,
                    Poll::Ready(_) => {
                        (self.phase, self.demand) = (Phase::Waiting, None);
                        if let Request::Pop(pop) = &mut self.request {
                            pop.line_up(context.waker());
                            // The client may have gone meanwhile, which its connection finds out first.
                            context.waker().wake_by_ref();
                            return Progress::Asked;
                        }
                    }
                },
                Phase::Due | Phase::Waiting if self.is_over(engine, context) => break null,
                Phase::New | Phase::Due => {
                    self.has_stalled = true;
                    return Progress::NoRoom;
                }
                Phase::Waiting if self.is_worth_asking(engine, context.waker()) => {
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

    /// Its slot may be frozen or gone by now.
    fn judge(&self, engine: &dyn Replica) -> Verdict {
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

    fn ask(&mut self, engine: &mut dyn Replica) -> Taken {
        let (answers, protocol) = (&self.answers, self.protocol);
        let quota = &*self.quota;
        let admission = |engine| Admission {
            engine,
            quota,
            outbox: answers,
            protocol,
        };
        match &mut self.request {
            Request::Pop(pop) => pop.ask(admission(engine)),
            Request::Follow(..) if engine.is_loading() => Taken::NoRoom,
            Request::Follow(following, Consistency::Local) => {
                let (store, now) = (engine.store(), engine.time().time);
                answers.answer(protocol, |encoder| following.answer(store, now, encoder));
                Taken::Yes
            }
            Request::Follow(following, Consistency::Linearizable) => {
                let question = Inquiry::Following(Rc::clone(following));
                admission(engine).read(question, following.keys().next())
            }
            Request::ReadGroup(args, _) => group_read(args).map_or(Taken::Yes, |read| {
                admission(engine).write(&Write::ReadGroup(read, None), Reply::default())
            }),
        }
    }

    /// Whether the time is over. If not, the task is woken for the next look.
    fn is_over(&mut self, engine: &dyn Replica, context: &mut Context<'_>) -> bool {
        loop {
            let now = Instant::now();
            if self.deadline.is_some_and(|deadline| deadline <= now) {
                // A null would say that the keys were empty.
                let has_supply =
                    matches!(&self.request, Request::Pop(pop) if pop.has_supply(engine));
                if !has_supply {
                    return true;
                }
                self.deadline = Some(now + GRACE);
                self.alarm.as_mut().reset(now + GRACE);
            }
            if self.alarm.as_mut().poll(context).is_pending() {
                return false;
            }
            let next = now + LOOK_INTERVAL;
            self.alarm
                .as_mut()
                .reset(self.deadline.map_or(next, |deadline| deadline.min(next)));
        }
    }

    /// Whether the answer would be something else than null: entries, an error, or the way to another leader.
    fn is_worth_asking(&mut self, engine: &dyn Replica, waker: &Waker) -> bool {
        let (store, now) = (engine.store(), engine.time().time);
        match &self.request {
            Request::Follow(following, Consistency::Local) => following.has_news(store, now),
            _ if !engine.leads() => true,
            Request::Follow(following, _) => following.has_news(store, now),
            Request::Pop(pop) => pop.is_due(engine),
            Request::ReadGroup(args, demands) => {
                self.demand =
                    group_read(args).and_then(|read| demands.add(&read, store, now, waker));
                self.demand.is_some()
            }
        }
    }

    /// Lets the task be woken by the next change to one of the keys.
    fn watch(&mut self, engine: &mut dyn Replica, waker: &Waker) {
        if let Request::Pop(pop) = &mut self.request {
            pop.has_waited = true;
            if !pop.is_first_anywhere() {
                return;
            }
        }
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

/// The request was understood before; only its words were kept.
fn group_read(args: &OwnedArgs) -> Option<GroupRead<'_>> {
    match command::parse(args.args()) {
        Ok(Command::Write(Write::ReadGroup(read, _))) => Some(read),
        _ => None,
    }
}

/// A stream and one of its groups.
type Source = (Box<[u8]>, Box<[u8]>);

/// How many entries the consumers that have waited at this node are asking for, and which others hold back for that reason.
#[derive(Clone, Debug, Default)]
pub(crate) struct Demands {
    asked: Rc<RefCell<HashMap<Source, Asked>>>,
    /// Each client that waits holds a weak reference.
    waiting: Rc<()>,
    lines: Rc<Lines>,
}

#[derive(Debug, Default)]
struct Asked {
    count: usize,
    holding_back: Vec<Waker>,
}

/// The part of one consumer in that, until it has its answer.
#[derive(Debug)]
struct Demand {
    demands: Demands,
    source: Source,
    count: usize,
}

impl Demands {
    /// How many clients wait.
    pub(crate) fn blocked(&self) -> usize {
        Rc::weak_count(&self.waiting)
    }

    /// The demand of a consumer, if there is something left for it. If others ask for all there is, it is woken when one of them is done.
    fn add(
        &self,
        read: &GroupRead<'_>,
        store: &Store,
        now: Timestamp,
        waker: &Waker,
    ) -> Option<Demand> {
        let mut all = self.asked.borrow_mut();
        let source = |key: &[u8]| (key.into(), read.group.into());
        let is_worth_it = |key: &&[u8]| {
            let stream = store.get::<Stream>(key, now).ok().flatten();
            let Some((stream, group)) =
                stream.and_then(|stream| Some((stream, stream.group(read.group)?)))
            else {
                // The consumer is to hear that its group is gone.
                return true;
            };
            let mut new = stream.entries().behind(group.last);
            let Some(asked) = all.get_mut(&source(key)) else {
                return new.next().is_some();
            };
            asked.holding_back.push(waker.clone());
            new.nth(asked.count).is_some()
        };
        let source = source(read.keys.iter().find(is_worth_it)?);
        let count =
            usize::try_from(read.count).map_or(BATCH_LEN_MAX, |count| count.min(BATCH_LEN_MAX));
        all.entry(source.clone()).or_default().count += count;
        let demands = self.clone();
        Some(Demand {
            demands,
            source,
            count,
        })
    }
}

impl Drop for Demand {
    fn drop(&mut self) {
        let mut all = self.demands.asked.borrow_mut();
        let Some(asked) = all.get_mut(&self.source) else {
            return;
        };
        asked.count -= self.count;
        asked.holding_back.drain(..).for_each(Waker::wake);
        if asked.count == 0 {
            all.remove(&self.source);
        }
    }
}
