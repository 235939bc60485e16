//! The leader's task that moves hash slots to other shards: it carries out the [`Step`] that the
//! replicated state asks for.
//!
//! An operator's *plan* names slots, a target shard and a rate. The slots move in batches, each in
//! a *move*, which is a two-phase commit. This shard, the source, *freezes* the batch, which stops
//! writes to it, and copies its keys (the *cargo*) in *pieces*. It then commits a decision: to
//! *give* the slots away, or to abort and *thaw* them. Finally it *tells* the target, which commits
//! `Take` or `Drop`. Every step is a log entry, so a new leader can continue.
//!
//! Writes wait while their batch is copied, so a batch is sent at full speed and the throttle
//! pauses between batches. The target reserves a batch's memory before it is frozen, and a refusal
//! ends the plan. `arrivals` is the target's side. A variable named `of` is the move concerned.

mod copy;

use core::time::Duration;
use std::rc::Rc;

use hashring::handoff::{Move, Slots};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::arrivals::is_refusal;
use super::caller::Caller;
use super::request::{Need, Request};
use super::troubles::{Stage, Troubles};
use super::{Answer, TICK, gossip, is_in_charge, propose, raise_version, view, with_shard};
use crate::base::watch::Instant;
use crate::run::node::Node;
use crate::state::operation::{Plan, ShardChange};
use crate::state::store::{Cargo, Shard, Step};

/// How often the target is asked whether it has decoded a large batch.
const DECODING_INTERVAL: Duration = Duration::from_millis(10);
/// After a failed copy, the slots take writes at least this long before they are frozen again.
const THAW_TIME: Duration = Duration::from_secs(1);

/// The task's state between steps. None of it has to survive a change of leader.
struct Mover<'a> {
    node: &'a Node,
    /// The caller of the latest target, which keeps its link between batches.
    target: Option<Caller<'a>>,
    /// The number of the move that this task has frozen and not yet begun to copy.
    frozen: Option<u64>,
    /// How far the latest attempt has come.
    stage: Stage,
    /// When the latest copy began, and its size in bytes. The throttle uses both.
    copied: Option<(Instant, u64)>,
    /// After a failed copy, no batch is frozen before this time.
    resume_at: Instant,
    /// The targets that could not take a batch when they were last asked, the most recent last.
    /// Plans for other targets go first.
    avoided: Vec<u16>,
}

/// Runs the mover as long as the node runs. It is idle unless the node leads.
pub(super) async fn run(node: Rc<Node>) {
    let sharding = &node.sharding;
    let mut mover = Mover {
        node: &node,
        target: None,
        frozen: None,
        stage: Stage::Freeze,
        copied: None,
        avoided: Vec::new(),
        resume_at: Instant::now(),
    };
    loop {
        // An error that `step` has not handled concerns no particular target.
        let pause = mover.step().await.unwrap_or_else(|why| {
            report(&node, (None, Stage::Tell), why);
            TICK
        });
        if !pause.is_zero() {
            let _ = timeout(pause.min(TICK), sharding.planned.notified()).await;
        }
    }
}

/// Delivers the decision of the move that is parked for the caller's shard, if there is one. A move
/// is parked when its target cannot be reached and other moves wait behind it.
pub(super) async fn deliver_parked(node: &Node, caller: &mut Caller<'_>) {
    let parked = node.look(|engine| {
        let mut parked = engine.store().shard()?.parked();
        parked.find(|(of, _)| Some(of.target) == caller.shard)
    });
    let Some((of, change)) = parked else { return };
    let delivery = async {
        caller.call(Request::Commit { change }).await?;
        finish(node, of, change).await
    };
    if let Err(why) = delivery.await {
        report(node, (caller.shard, Stage::Tell), why);
    }
}

/// Ends a move whose decision the target has applied.
async fn finish(node: &Node, of: Move, decision: ShardChange<'_>) -> Answer {
    propose(node, ShardChange::Done { number: of.number }).await?;
    let troubles = &mut node.sharding.troubles.borrow_mut();
    troubles.pass(of.target, Stage::Tell);
    // Only a batch that has moved clears the target's record of failures.
    if let ShardChange::Take { .. } = decision {
        troubles.end(|target| target == Some(of.target));
    }
    Ok(())
}

/// Records a failure. `at` is the target shard, if the failure concerns one, and the stage that has
/// failed. A warning is logged only once the failures have lasted a while.
fn report(node: &Node, at: (Option<u16>, Stage), why: String) {
    let sharding = &node.sharding;
    let now = Instant::now();
    let text = format!("a move is held up: {why}");
    if sharding.troubles.borrow_mut().fail(at, why, now) {
        sharding.complaints.report(now.into_std(), &text);
    } else {
        tracing::debug!("{text}");
    }
}

impl<'a> Mover<'a> {
    /// Does one step, and returns how long to wait before the next.
    async fn step(&mut self) -> Answer<Duration> {
        let node = self.node;
        // A batch is copied only in the step right after this task has frozen it.
        let frozen = self.frozen.take();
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
                // The moves have just ended, so tell the other shards of the new owners.
                if self.target.take().is_some() {
                    node.sharding.view_changed.send_replace(());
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
                    // The next step thaws the slots. Let them take writes for at least as long as
                    // they were frozen.
                    self.resume_at = Instant::now() + THAW_TIME.max(began.elapsed());
                    self.fail(of.slots, of.target, why).await?;
                }
            }
            // The copy has failed, or an earlier leader froze the batch. Abort the move; the plan
            // then starts it again.
            Step::Copy { of, .. } => {
                propose(node, ShardChange::Thaw { number: of.number }).await?;
                node.sharding.thaws.update(|count| count + 1);
            }
            Step::Tell { of, decision } => {
                if let Err(why) = self.deliver_decision(of, decision).await {
                    report(node, (Some(of.target), Stage::Tell), why);
                    self.park(of).await?;
                    pause = TICK;
                }
            }
        }

        // Forget the failures of targets to which nothing is left to move.
        let busy = self.targets();
        let is_over = |target: Option<u16>| target.is_none_or(|id| !busy.contains(&id));
        node.sharding.troubles.borrow_mut().end(is_over);
        Ok(pause)
    }

    /// The targets of all plans and unfinished moves.
    fn targets(&self) -> Vec<u16> {
        let targets = with_shard(self.node, |shard| {
            let parked = shard.parked().map(|(of, _)| of.target);
            let outgoing = shard.outgoing().map(|(of, _)| of.target);
            let planned = shard.plans().iter().map(|plan| plan.target);
            planned.chain(parked).chain(outgoing).collect()
        });
        targets.unwrap_or_default()
    }

    /// Asks the target to reserve memory for a batch, and then freezes the batch as move `number`.
    async fn freeze(&mut self, number: u64, slots: Slots, target: u16) -> Answer {
        let node = self.node;
        self.stage = Stage::Freeze;

        // No write should wait for a target that is down, full, or does not know this shard, so
        // check that before freezing. The target stays avoided unless all checks pass.
        self.avoided.retain(|other| *other != target);
        self.avoided.push(target);
        let theirs = gossip::exchange(node, self.caller(target)).await?;
        if theirs.is_recovering {
            return Err(format!("TRYAGAIN shard {target} is recovering"));
        }

        let cargo = node.look(|engine| engine.store().cargo_of(slots));
        let source = with_shard(node, Shard::id).unwrap_or(0);
        // Measuring the keys may take long, so it is done on another thread.
        let need = spawn_blocking(move || need_of(&cargo, source, number)).await;
        self.offer(target, need.map_err(unencodable)?, None).await?;
        self.avoided.pop();

        let change = ShardChange::Freeze {
            number,
            slots,
            target,
        };
        // Writes that entered the log behind `Freeze` would be refused, so the routing check (the
        // gate) holds them back while that entry is in flight.
        let set_freezing = |slots| node.look(|engine| engine.common().gate.freezing.set(slots));
        set_freezing(Some(slots));
        let proposed = propose(node, change).await;
        set_freezing(None);
        proposed?;

        self.frozen = Some(number);
        self.advance(target, Stage::Copy(0));
        self.checkpoint("frozen").await;
        Ok(())
    }

    /// Asks the target to reserve memory, and to store `piece` if there is one.
    async fn offer(
        &mut self,
        target: u16,
        need: Need,
        piece: Option<ShardChange<'_>>,
    ) -> Answer<Vec<u8>> {
        let offer = Request::Offer { need, piece };
        Ok(self.caller(target).call(offer).await?)
    }

    /// Records that the current stage has succeeded, and enters the next.
    fn advance(&mut self, target: u16, next: Stage) {
        let passed = core::mem::replace(&mut self.stage, next);
        self.node
            .sharding
            .troubles
            .borrow_mut()
            .pass(target, passed);
    }

    /// Records why a batch did not move. If the target has refused it, this also ends its plan.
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
        // Record the reason first, so that a command that sees the plan gone can find it.
        node.sharding
            .troubles
            .borrow_mut()
            .refuse(slots, target, &why);
        propose(node, ShardChange::Stop { slots }).await
    }

    /// Has the target commit the decision of a move, and then ends the move.
    async fn deliver_decision(&mut self, of: Move, change: ShardChange<'_>) -> Answer {
        let caller = self.caller(of.target);
        caller.call(Request::Commit { change }).await?;
        self.checkpoint("taken").await;
        finish(self.node, of, change).await?;
        self.checkpoint("done").await;
        Ok(())
    }

    /// Sets aside a move whose decision cannot be delivered, if moves to other shards wait for it.
    async fn park(&self, of: Move) -> Answer {
        let is_in_the_way = with_shard(self.node, |shard| {
            let mut targets = shard.plans().iter().map(|plan| plan.target);
            targets.any(|target| target != of.target && !shard.is_parked(target))
        });
        if is_in_the_way != Some(true) {
            return Ok(());
        }
        // `Park` needs version 7 of the log.
        raise_version(self.node).await?;
        propose(self.node, ShardChange::Park { number: of.number }).await
    }

    /// Returns how long the batch with this slot has to wait, so that the previous copy stays
    /// within the current rate (in bytes per second) of the slot's plan.
    fn throttle(&self, slot: u16) -> Answer<Duration> {
        let plans = view(self.node)?.plans;
        let plan = plans.iter().find(|plan| plan.slots.contains(slot));
        let due = plan.zip(self.copied).and_then(|(plan, (began, bytes))| {
            // A rate of 0 means no limit, and gives `None`.
            let micros = bytes.saturating_mul(1_000_000).checked_div(plan.rate)?;
            began.checked_add(Duration::from_micros(micros))
        });
        let due = due.map_or(self.resume_at, |due| due.max(self.resume_at));
        Ok(due.saturating_duration_since(Instant::now()))
    }

    /// The caller for `target`. It replaces a caller for any other shard.
    fn caller(&mut self, target: u16) -> &mut Caller<'a> {
        self.target.take_if(|caller| caller.shard != Some(target));
        self.target
            .get_or_insert_with(|| Caller::of(self.node, target))
    }

    /// Logs that a step of a move is complete. Tests can hold the move here with `SHARD HOLD`.
    async fn checkpoint(&self, step: &'static str) {
        tracing::debug!("a move has reached the step {step}");
        #[cfg(feature = "trial")]
        {
            let hold = &self.node.sharding.hold;
            while *hold.wanted.borrow() == step {
                hold.reached.set(step);
                tokio::time::sleep(DECODING_INTERVAL).await;
            }
            hold.reached.take();
        }
    }
}

/// The memory and the version that the target needs for `cargo`, the keys of a batch.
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

/// The step at which `SHARD HOLD` asks the mover to stop, and the step at which it has stopped.
#[cfg(feature = "trial")]
#[derive(Debug, Default)]
pub(super) struct Hold {
    pub(super) wanted: core::cell::RefCell<String>,
    pub(super) reached: core::cell::Cell<&'static str>,
}
