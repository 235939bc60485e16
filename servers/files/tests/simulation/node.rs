//! A simulated node: it polls the agent's futures, and is their network, disk and clock.
//!
//! Futures cannot be cloned, so this suits `storm::run`, and neither forks nor the model checker.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use files::agent::{Agent, Host};
use files::chunk::{ChunkId, File, FileId};
use files::metadata::{Change, Command, Condition, Metadata, Query};
use files::wire::{Frame, Message, Reply, Request};
use files::{Error, Result};
use futures::channel::oneshot;
use futures::future::{BoxFuture, Either, LocalBoxFuture, select};
use futures::stream::{FuturesUnordered, StreamExt as _};
use proof_kit::{Duration, Input, Instant, Out, Print, Process, Random, Seat};

use super::work::{Fact, Wish, Worker};
use crate::metadata::{apply, founded};

pub(super) const SERVERS: u64 = 4;
const CLUSTER: u64 = 7;
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// What survives crashes, and what the checker has to know.
#[derive(Debug, Default)]
pub(super) struct World {
    pub(super) metadata: Metadata,
    pub(super) files: BTreeMap<(u64, FileId), Vec<u8>>,
    pub(super) written: BTreeMap<ChunkId, Vec<u8>>,
    pub(super) asked: BTreeSet<(ChunkId, u64)>,
    pub(super) synced: BTreeSet<(ChunkId, u64)>,
    pub(super) answered: BTreeSet<(ChunkId, u64)>,
    last_id: u64,
}

impl World {
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(super) fn listed(&self) -> impl Iterator<Item = (u64, File)> {
        self.metadata.chunks.iter().flat_map(|(id, chunk)| {
            chunk
                .copies
                .iter()
                .map(|it| (it.server, chunk.file(*id, it.session)))
        })
    }

    /// The servers whose listed copy has the bytes that were written.
    pub(super) fn intact(&self, id: ChunkId) -> impl Iterator<Item = u64> {
        let copies = self
            .metadata
            .chunks
            .get(&id)
            .into_iter()
            .flat_map(|it| &it.copies);
        let has = move |file| {
            self.files
                .get(&file)
                .is_some_and(|it| it.ends_with(&self.written[&id]))
        };
        copies
            .filter(move |it| it.is_good && has((it.server, FileId(id, it.session))))
            .map(|it| it.server)
    }

    pub(super) fn read(
        &self,
        server: u64,
        file: File,
        range: std::ops::Range<usize>,
    ) -> Result<Bytes> {
        let bytes = self.files.get(&(server, file.id)).ok_or(Error::Damaged)?;
        file.read(CLUSTER, range, |it| Ok(bytes[it].to_vec()))
    }

    fn execute(&mut self, mut command: Command, bug: &str) -> Result<Reply> {
        match (bug, &mut command) {
            (
                "ignores-conditions",
                Command::Change {
                    change: Change::Put { condition, .. },
                    ..
                },
            ) => *condition = Condition::default(),
            ("forgets-answers", _) => self
                .metadata
                .sessions
                .values_mut()
                .for_each(|it| it.answers.clear()),
            ("ignores-zones", _) => self
                .metadata
                .view
                .servers
                .values_mut()
                .for_each(|it| it.profile.zone.clear()),
            (
                "reopens-shifts",
                Command::Change {
                    session,
                    change: Change::Put { .. },
                    ..
                },
            ) => {
                self.metadata
                    .sessions
                    .entry(*session)
                    .or_insert(founded(1).sessions[&1].clone());
            }
            _ => {}
        }
        apply(&mut self.metadata, command).map(Reply::Answer)
    }

    fn query(&self, query: &Query, bug: &str) -> Result<Reply> {
        let mut metadata = self.metadata.clone();
        metadata.sessions.retain(|_, _| bug != "sweeps-open-shifts");
        metadata.query(query).map(Reply::Found)
    }
}

pub(super) struct Outside {
    world: Arc<Mutex<World>>,
    queues: Mutex<Queues>,
    pub(super) bug: &'static str,
}

#[derive(Default)]
struct Queues {
    now: Option<Instant>,
    packets: Vec<(usize, Vec<u8>)>,
    facts: Vec<Fact>,
    timers: Vec<(Instant, oneshot::Sender<()>)>,
    calls: BTreeMap<u64, oneshot::Sender<Result<(Reply, Bytes)>>>,
}

impl Outside {
    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap()
    }

    pub(super) fn tell(&self, fact: Fact) {
        self.queues().facts.push(fact);
    }

    fn send(&self, to: usize, message: Message, data: &[u8]) {
        self.queues()
            .packets
            .push((to, [&Frame::Whole(message).encode(), data].concat()));
    }
}

impl Host for Outside {
    fn ask_metadata(&self, request: Request) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async { Ok(self.call(0, request, Bytes::new()).await?.0) })
    }

    fn call(
        &self,
        to: u64,
        request: Request,
        data: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes)>> {
        let (id, (answer, answered)) = (self.world().next_id(), oneshot::channel());
        let copy = if let Request::Store(file) = request {
            Some((file.id.0, to))
        } else {
            None
        };
        self.world().asked.extend(copy);
        self.queues().calls.insert(id, answer);
        self.send(to as usize, Message::Request(id, request), &data);
        Box::pin(async move {
            match select(answered, self.sleep(TIMEOUT)).await {
                Either::Left((Ok(answer), _)) => {
                    answer.inspect(|_| self.world().answered.extend(copy))
                }
                _ => Err(Error::unavailable("timeout")),
            }
        })
    }

    fn sleep(&self, time: std::time::Duration) -> BoxFuture<'_, ()> {
        let ((wake, woken), mut queues) = (oneshot::channel(), self.queues());
        let due = queues.now.unwrap().saturating_add(time.into());
        queues.timers.push((due, wake));
        Box::pin(async { woken.await.unwrap_or(()) })
    }
}

#[derive(Clone)]
pub(super) struct Node {
    worker: Rc<Worker>,
    tasks: Rc<RefCell<FuturesUnordered<LocalBoxFuture<'static, ()>>>>,
    /// Who waits for each file that is not synced yet.
    writes: VecDeque<(usize, u64, FileId, Vec<u8>)>,
}

impl Node {
    fn answer(&mut self, from: usize, id: u64, request: Request, data: &[u8], out: &mut Out<Fact>) {
        let (outside, me) = (&self.worker.outside, self.worker.agent.id);
        let (mut world, bug, mut bytes) = (outside.world(), outside.bug, Bytes::new());
        let reply = match request {
            Request::Execute(command) => {
                out.tell(Fact::Met("commands"));
                let operation = operation_of(&command);
                world.execute(*command, bug).inspect(|_| {
                    operation
                        .into_iter()
                        .for_each(|it| out.tell(Fact::Applied(it)))
                })
            }
            Request::Query(query) => world.query(&query, bug),
            Request::Store(file) => match file.head(CLUSTER, data) {
                Ok(head) => {
                    out.replace(0, &[]);
                    self.writes
                        .push_back((from, id, file.id, [&head, data].concat()));
                    if bug != "answers-before-the-sync" {
                        return;
                    }
                    Ok(Reply::Done)
                }
                Err(error) => Err(error),
            },
            Request::Read(file, range) => {
                let unchecked = world
                    .files
                    .get(&(me, file.id))
                    .filter(|_| bug == "trusts-the-disk");
                let unchecked =
                    unchecked.map(|it| Ok(it[it.len() - range.len()..].to_vec().into()));
                unchecked
                    .unwrap_or(world.read(me, file, range))
                    .map(|it| bytes = it)
                    .map(|()| Reply::Done)
            }
            Request::Repair(..) | Request::Ping => unreachable!("the agent sends neither"),
        };
        outside.send(from, Message::Reply(id, reply), &bytes);
    }
}

impl Process for Node {
    type Plan = Arc<Mutex<World>>;
    type Wish = Wish;
    type Fact = Fact;

    fn plan(_: &mut Random) -> (usize, Self::Plan) {
        (
            SERVERS as usize + 1,
            Arc::new(Mutex::new(World {
                metadata: founded(SERVERS),
                ..World::default()
            })),
        )
    }

    fn patience(_: &Self::Plan) -> Duration {
        Duration::from_secs(1)
    }

    fn start(seat: Seat<'_, Self::Plan>) -> Self {
        let outside = Arc::new(Outside {
            world: seat.plan.clone(),
            queues: Mutex::default(),
            bug: seat.fault,
        });
        let worker = Rc::new(Worker {
            agent: Agent::new(seat.me as u64, outside.clone()),
            outside,
        });
        Self {
            worker,
            tasks: Rc::default(),
            writes: VecDeque::new(),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Out<Fact>) {
        let outside = self.worker.outside.clone();
        outside.queues().now = Some(now);
        match input {
            Input::Time => outside.queues().timers.retain(|it| it.0 > now),
            Input::Wish(wish) => {
                let (worker, wish) = (self.worker.clone(), wish.clone());
                self.tasks
                    .borrow()
                    .push(Box::pin(async move { drop(worker.run(wish).await) }));
            }
            Input::Packet(from, packet) => match Frame::decode(packet).unwrap() {
                (Frame::Whole(Message::Request(id, request)), data) => {
                    self.answer(from, id, request, data, out)
                }
                (Frame::Whole(Message::Reply(id, reply)), data) => {
                    let call = outside.queues().calls.remove(&id);
                    if let Some(call) = call {
                        _ = call.send(reply.map(|it| (it, data.to_vec().into())));
                    }
                }
                other => unreachable!("{other:?}"),
            },
            Input::Written(_, is_synced) => {
                let ((to, id, file, bytes), me) =
                    (self.writes.pop_front().unwrap(), self.worker.agent.id);
                if is_synced {
                    outside.world().files.insert((me, file), bytes);
                    outside.world().synced.insert((file.0, me));
                }
                outside.send(
                    to,
                    Message::Reply(
                        id,
                        is_synced
                            .then_some(Reply::Done)
                            .ok_or(Error::unavailable("full")),
                    ),
                    &[],
                );
            }
        }
        run_until_stalled(&mut self.tasks.borrow_mut());
        let mut queues = outside.queues();
        queues.timers.retain(|it| !it.1.is_canceled());
        queues
            .packets
            .drain(..)
            .for_each(|(to, packet)| out.send(to, &packet));
        queues.facts.drain(..).for_each(|fact| out.tell(fact));
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.worker
            .outside
            .queues()
            .timers
            .iter()
            .map(|it| it.0)
            .min()
    }

    fn print(&self, _: &mut Print<'_>) {}

    fn words(packet: &[u8]) -> String {
        format!("{:?}", Frame::decode(packet))
    }
}

fn operation_of(command: &Command) -> Option<u64> {
    let condition = match command {
        Command::Change {
            change: Change::Put { condition, .. },
            ..
        } => condition,
        Command::Change {
            change: Change::Delete { keys, .. },
            ..
        } => &keys[0].1,
        _ => return None,
    };
    condition
        .none_matches
        .as_ref()?
        .split(',')
        .next()?
        .parse()
        .ok()
}

fn run_until_stalled(tasks: &mut FuturesUnordered<LocalBoxFuture<'static, ()>>) {
    struct Woken(Mutex<bool>);
    impl std::task::Wake for Woken {
        fn wake(self: Arc<Self>) {
            *self.0.lock().unwrap() = true;
        }
    }
    let woken = Arc::new(Woken(Mutex::new(false)));
    let waker = Waker::from(woken.clone());
    while tasks.poll_next_unpin(&mut Context::from_waker(&waker)) == Poll::Ready(Some(()))
        || std::mem::take(&mut *woken.0.lock().unwrap())
    {}
}
