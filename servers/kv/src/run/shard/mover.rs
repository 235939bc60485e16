//! The leader's task that moves slots: it does the [`Step`] that the replicated state asks for.
//!
//! Writes wait while their batch is copied, so a batch is sent at full speed and the throttle
//! pauses between batches. The target reserves a batch's memory before it is frozen, and a refusal
//! ends its plan.

use core::time::Duration;
use std::io;
use std::rc::Rc;
use std::time::Instant;

use hashring::handoff::{Move, Slots};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::arrivals::{is_refusal, outdated};
use super::caller::Caller;
use super::request::{Need, Request, UNREADABLE};
use super::troubles::{Stage, Troubles};
use super::{Answer, TICK, gossip, is_in_charge, propose, raise_version, view};
use crate::base::version::Version;
use crate::replicate::gate::WAITING_TIME_MAX;
use crate::run::node::Node;
use crate::state::operation::{Plan, ShardChange};
use crate::state::store::{Cargo, Shard, Step};

/// How often the target is asked whether it has decoded a large batch.
const DECODING_INTERVAL: Duration = Duration::from_millis(10);
/// After a failed copy, the slots take writes at least this long before they are frozen again.
const THAW_TIME: Duration = Duration::from_secs(1);
/// A copy that has got far is worth waiting for: this much longer for each piece that has arrived.
const RETRY_TIME_PER_PIECE: Duration = Duration::from_millis(50);
const RETRY_TIME_MAX: Duration = Duration::from_secs(30);

struct Mover<'a> {
    node: &'a Node,
    target: Option<Caller<'a>>,
    /// The target of this batch does not know offers.
    is_target_old: bool,
    /// The move that this task has frozen and not yet begun to copy.
    frozen: Option<u64>,
    /// How far the latest attempt has come.
    stage: Stage,
    /// When the latest copy began, and its bytes.
    copied: Option<(Instant, u64)>,
    rests_until: Instant,
    /// The targets that could take nothing when they were last asked, the latest last.
    avoided: Vec<u16>,
}

pub(super) async fn run(node: Rc<Node>) {
    let sharding = &node.sharding;
    let mut mover = Mover {
        node: &node,
        target: None,
        is_target_old: false,
        frozen: None,
        stage: Stage::Freeze,
        copied: None,
        avoided: Vec::new(),
        rests_until: Instant::now(),
    };
    loop {
        let pause = mover.step().await.unwrap_or_else(|why| {
            report(&node, (None, Stage::Tell), why);
            TICK
        });
        if !pause.is_zero() {
            let _ = timeout(pause.min(TICK), sharding.planned.notified()).await;
        }
    }
}

/// Delivers the decision of the move that is parked for the caller's shard, if there is one.
pub(super) async fn tell_parked(node: &Node, caller: &mut Caller<'_>) {
    let parked = node.look(|engine| {
        let mut parked = engine.store().shard()?.parked();
        parked.find(|(of, _)| Some(of.target) == caller.shard)
    });
    let Some((of, change)) = parked else { return };
    let told = async {
        caller.call(Request::Commit { change }).await?;
        finish(node, of, change).await
    };
    if let Err(why) = told.await {
        report(node, (caller.shard, Stage::Tell), why);
    }
}

/// Ends a move whose decision the target has applied.
async fn finish(node: &Node, of: Move, decision: ShardChange<'_>) -> Answer {
    propose(node, ShardChange::Done { number: of.number }).await?;
    let troubles = &mut node.sharding.troubles.borrow_mut();
    troubles.pass(of.target, Stage::Tell);
    if let ShardChange::Take { .. } = decision {
        troubles.end(|target| target == Some(of.target));
    }
    Ok(())
}

fn report(node: &Node, at: (Option<u16>, Stage), why: String) {
    let (sharding, now) = (&node.sharding, Instant::now());
    let text = format!("a move is held up: {why}");
    if sharding.troubles.borrow_mut().fail(at, why, now) {
        sharding.complaints.report(now, &text);
    } else {
        tracing::debug!("{text}");
    }
}

impl<'a> Mover<'a> {
    /// Does one step, and returns how long to wait before the next.
    async fn step(&mut self) -> Answer<Duration> {
        let (node, frozen) = (self.node, self.frozen.take());
        let mut step = Step::Idle;
        if node.look(is_in_charge) {
            gossip::recover(node).await?;
            step = node.look(|engine| {
                engine
                    .store()
                    .next_step_avoiding(engine.time().time, &self.avoided)
            });
        } else {
            node.sharding.troubles.replace(Troubles::default());
        }
        let mut pause = Duration::ZERO;
        match step {
            Step::Idle => {
                if self.target.take().is_some() {
                    node.sharding.news.send_replace(());
                }
                pause = TICK;
            }
            Step::Propose(ShardChange::Freeze {
                number,
                slots,
                target,
            }) => {
                pause = self.throttle(slots.first)?;
                if pause.is_zero()
                    && let Err(why) = self.freeze(number, slots, target).await
                {
                    self.fail(slots, target, why).await?;
                    pause = TICK;
                }
            }
            Step::Propose(change) => propose(node, change).await?,
            Step::Copy { of, .. } if frozen == Some(of.number) => {
                let began = Instant::now();
                if let Err(why) = self.copy(of).await {
                    self.rests_until = Instant::now() + THAW_TIME.max(began.elapsed());
                    self.fail(of.slots, of.target, why).await?;
                }
            }
            Step::Copy { of, .. } => {
                propose(node, ShardChange::Thaw { number: of.number }).await?;
                node.sharding.thaws.update(|count| count + 1);
            }
            Step::Tell { of, decision } => {
                if let Err(why) = self.tell(of, decision).await {
                    report(node, (Some(of.target), Stage::Tell), why);
                    self.park(of).await?;
                    pause = TICK;
                }
            }
        }
        let busy = self.targets();
        let is_over = |target: Option<u16>| target.is_none_or(|id| !busy.contains(&id));
        node.sharding.troubles.borrow_mut().end(is_over);
        Ok(pause)
    }

    /// The targets of all plans and unfinished moves.
    fn targets(&self) -> Vec<u16> {
        let targets = self.node.look(|engine| {
            let shard = engine.store().shard()?;
            let moves = shard
                .parked()
                .map(|it| it.0)
                .chain(shard.outgoing().map(|it| it.0));
            let planned = shard.plans().iter().map(|plan| plan.target);
            Some(planned.chain(moves.map(|of| of.target)).collect())
        });
        targets.unwrap_or_default()
    }

    async fn freeze(&mut self, number: u64, slots: Slots, target: u16) -> Answer {
        let node = self.node;
        self.stage = Stage::Freeze;
        // No write should wait for a target that is down, full, or does not know this shard.
        self.avoided.retain(|other| *other != target);
        self.avoided.push(target);
        let theirs = gossip::exchange(node, self.caller(target)).await?;
        if theirs.is_recovering {
            return Err(format!("TRYAGAIN shard {target} is recovering"));
        }
        let cargo = node.look(|engine| engine.store().cargo_of(slots));
        let source = node.look(|engine| engine.store().shard().map_or(0, Shard::id));
        let need = spawn_blocking(move || need_of(&cargo, source, number)).await;
        self.is_target_old = false;
        self.offer(target, need.map_err(unencodable)?, None).await?;
        self.avoided.pop();
        let change = ShardChange::Freeze {
            number,
            slots,
            target,
        };
        let freezing = |slots| node.look(|engine| engine.common().gate.freezing.set(slots));
        freezing(Some(slots));
        let proposed = propose(node, change).await;
        freezing(None);
        proposed?;
        self.frozen = Some(number);
        self.advance(target, Stage::Copy(0));
        self.reach("frozen").await;
        Ok(())
    }

    /// Asks the target for room, and to store a piece. One of version 6 only gets the piece.
    async fn offer(
        &mut self,
        target: u16,
        need: Need,
        piece: Option<ShardChange<'_>>,
    ) -> Answer<Vec<u8>> {
        if !self.is_target_old {
            match self
                .caller(target)
                .call(Request::Offer { need, piece })
                .await
            {
                Err(why) if why.starts_with(UNREADABLE) => self.is_target_old = true,
                answer => return answer,
            }
        }
        match piece {
            _ if Version::new(need.version) > Version::SIXTH => Err(outdated(target)),
            Some(change) => self.caller(target).call(Request::Commit { change }).await,
            None => Ok(Vec::new()),
        }
    }

    /// The current stage has succeeded.
    fn advance(&mut self, target: u16, next: Stage) {
        let passed = core::mem::replace(&mut self.stage, next);
        self.node
            .sharding
            .troubles
            .borrow_mut()
            .pass(target, passed);
    }

    /// Notes why a batch did not move. A refusal ends its plan.
    async fn fail(&self, batch: Slots, target: u16, why: String) -> Answer {
        let node = self.node;
        let mut plans = view(node)?.plans.into_iter();
        let plan = plans.find(|plan| plan.target == target && plan.slots.contains(batch.first));
        let Some(Plan { slots, .. }) = plan.filter(|_| is_refusal(&why)) else {
            report(node, (Some(target), self.stage), why);
            return Ok(());
        };
        tracing::warn!(
            "shard {target} refuses slot {}, so its plan ends: {why}",
            batch.first
        );
        // A command that sees the plan gone must find the reason.
        node.sharding
            .troubles
            .borrow_mut()
            .refuse(slots, target, &why);
        propose(node, ShardChange::Stop { slots }).await
    }

    async fn tell(&mut self, of: Move, change: ShardChange<'_>) -> Answer {
        let caller = self.caller(of.target);
        caller.call(Request::Commit { change }).await?;
        self.reach("taken").await;
        finish(self.node, of, change).await?;
        self.reach("done").await;
        Ok(())
    }

    /// Sets aside a move whose target cannot be told, if moves to other shards wait for it.
    async fn park(&self, of: Move) -> Answer {
        let is_in_the_way = self.node.look(|engine| {
            engine.store().shard().is_some_and(|shard| {
                let mut targets = shard.plans().iter().map(|plan| plan.target);
                targets.any(|target| target != of.target && !shard.is_parked(target))
            })
        });
        if !is_in_the_way {
            return Ok(());
        }
        raise_version(self.node).await?;
        propose(self.node, ShardChange::Park { number: of.number }).await
    }

    /// How long the batch with this slot has to wait, at the rate that its plan has now.
    fn throttle(&self, slot: u16) -> Answer<Duration> {
        let plans = view(self.node)?.plans;
        let plan = plans.iter().find(|plan| plan.slots.contains(slot));
        let due = plan.zip(self.copied).and_then(|(plan, (began, bytes))| {
            let micros = bytes.saturating_mul(1_000_000).checked_div(plan.rate)?;
            began.checked_add(Duration::from_micros(micros))
        });
        let due = due.map_or(self.rests_until, |due| due.max(self.rests_until));
        Ok(due.saturating_duration_since(Instant::now()))
    }

    /// Sends the frozen slots, and gives them away once the target is ready.
    async fn copy(&mut self, of: Move) -> Answer {
        let (node, began) = (self.node, Instant::now());
        let cluster = view(node)?.cluster;
        let cargo = node
            .look(|engine| engine.store().cargo())
            .ok_or("ERR no slot is frozen")?;
        let measuring = spawn_blocking(move || {
            let need = need_of(&cargo, of.source, of.number);
            cargo.encoded_len().map(|total| (cargo, need, total))
        });
        let measured = self.meanwhile(measuring).await.map_err(unencodable)?;
        let (cargo, need, total) = measured.map_err(unencodable)?;
        self.copied = Some((began, total));
        // The encoder is at most two pieces ahead, and ends when the receiver is dropped.
        let (sender, mut pieces) = mpsc::channel(1);
        spawn_blocking(move || {
            cargo.encode(&mut |piece| {
                sender
                    .blocking_send(piece.to_vec())
                    .map_err(io::Error::other)
            })
        });
        let (mut offset, mut retry_time) = (0, Duration::ZERO);
        while offset < total {
            let bytes = self.meanwhile(pieces.recv()).await;
            let bytes = &bytes.ok_or_else(|| unencodable("the encoder has stopped"))?;
            let piece = Some(ShardChange::Piece {
                cluster,
                of,
                offset,
                total,
                bytes,
            });
            let offer = async |mover: &mut Self| mover.offer(of.target, need, piece).await;
            self.ask(of, retry_time, offer).await?;
            offset += bytes.len() as u64;
            self.advance(of.target, Stage::Copy(offset));
            retry_time = RETRY_TIME_MAX.min(retry_time + RETRY_TIME_PER_PIECE);
            self.reach("piece").await;
        }
        let arrival =
            async |mover: &mut Self| mover.caller(of.target).call(Request::Arrival { of }).await;
        let leader = &loop {
            match self.ask(of, retry_time, arrival).await? {
                leader if leader.is_empty() => sleep(DECODING_INTERVAL).await,
                leader => break leader,
            }
        };
        self.reach("ready").await;
        propose(
            node,
            ShardChange::Give {
                number: of.number,
                leader,
            },
        )
        .await?;
        node.sharding.moved_bytes.update(|bytes| bytes + total);
        self.reach("given").await;
        Ok(())
    }

    /// Makes a request that writes are waiting for, and repeats it for `retry_time`.
    async fn ask(
        &mut self,
        of: Move,
        retry_time: Duration,
        request: impl AsyncFn(&mut Self) -> Answer<Vec<u8>>,
    ) -> Answer<Vec<u8>> {
        let end = Instant::now() + retry_time;
        loop {
            let answer = timeout(WAITING_TIME_MAX, request(self)).await;
            let answer = answer
                .unwrap_or_else(|_| Err(format!("TRYAGAIN shard {} makes no progress", of.target)));
            let is_transient =
                |why: &String| why.starts_with("TRYAGAIN") || why.starts_with("UNCERTAIN");
            if !answer.as_ref().is_err_and(is_transient) || Instant::now() + TICK >= end {
                // A failure counts too: the slots are about to thaw.
                self.progress();
                return answer;
            }
            sleep(TICK).await;
        }
    }

    /// Waits for work of this node, which counts as progress.
    async fn meanwhile<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = core::pin::pin!(work);
        loop {
            self.progress();
            if let Ok(done) = timeout(TICK, &mut work).await {
                return done;
            }
        }
    }

    fn progress(&self) {
        // The lead lets the mover give up before the writes that wait for it do.
        let at = Instant::now() + 2 * TICK;
        self.node
            .look(|engine| engine.common().gate.progress.set(Some(at)));
    }

    fn caller(&mut self, target: u16) -> &mut Caller<'a> {
        self.target.take_if(|caller| caller.shard != Some(target));
        self.target
            .get_or_insert_with(|| Caller::of(self.node, target))
    }

    /// A step is committed. Tests hold the move here.
    async fn reach(&self, step: &'static str) {
        tracing::debug!("a move has reached the step {step}");
        #[cfg(feature = "trial")]
        {
            let hold = &self.node.sharding.hold;
            while *hold.wanted.borrow() == step {
                hold.reached.set(step);
                sleep(DECODING_INTERVAL).await;
            }
            hold.reached.take();
        }
    }
}

fn need_of(cargo: &Cargo, source: u16, number: u64) -> Need {
    Need {
        source,
        number,
        bytes: cargo.memory() as u64,
        version: cargo.version().number(),
    }
}

fn unencodable(error: impl core::fmt::Display) -> String {
    format!("ERR cannot encode the slots: {error}")
}

/// The step of `SHARD HOLD`, and the one at which the mover stands.
#[cfg(feature = "trial")]
#[derive(Debug, Default)]
pub(super) struct Hold {
    pub(super) wanted: core::cell::RefCell<String>,
    pub(super) reached: core::cell::Cell<&'static str>,
}
