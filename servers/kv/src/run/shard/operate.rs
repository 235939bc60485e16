//! Carries out the operator's `SHARD` commands.
//!
//! Queries are answered at once. Commands that change anything are queued, and one task runs them
//! in order. Each may be repeated, and runs to its end even if its client leaves.
//!
//! `kv cluster` sends the commands, and `serve` passes them to `handle`. A *shard* is a group that
//! owns some of the cluster's hash slots, and a *view* is one shard's knowledge of the cluster. A
//! command commits a `ShardChange` to this group's log. `MOVE` only commits a *plan*, which the
//! `mover` then carries out.

use core::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use hashring::handoff::Slots;
use resp::Protocol;
use resp::decode::{Args, OwnedArgs};
use tokio::sync::Notify;

use super::caller::{Caller, contacts};
use super::request::Request;
use super::{Answer, barrier, gossip, propose, status, view, with_shard};
use crate::base::outbox::{Outbox, ReplyHandle};
use crate::base::random::seed;
use crate::base::version::Version;
use crate::replicate::replica::Replica;
use crate::run::node::Node;
use crate::state::command::{self, Command, Shard, SlotList};
use crate::state::operation::{Plan, ShardChange};
use crate::state::store::{ALL_SLOTS, View, ranges};

/// The number of commands that may queue behind the running one.
const QUEUED_MAX: usize = 64;

/// The queued commands, each with the destination of its reply.
#[derive(Debug, Default)]
pub(super) struct CommandQueue {
    waiting: RefCell<VecDeque<(OwnedArgs, ReplyHandle)>>,
    /// Wakes the task that runs the commands.
    added: Notify,
}

/// Answers a `SHARD` command, or queues it. `args` are the arguments that it was parsed from.
pub(crate) fn handle(
    node: &Node,
    engine: &dyn Replica,
    (command, args): (Shard<'_>, Args<'_>),
    outbox: &Rc<Outbox>,
    protocol: Protocol,
) {
    let queue = &node.sharding.commands;
    let refuse = |text| outbox.answer(protocol, |encoder| encoder.error(text));
    match command {
        _ if engine.is_loading() => refuse("TRYAGAIN this node is loading a snapshot"),
        Shard::Status | Shard::Sizes
            if engine.store().shard().is_none() && !engine.has_caught_up() =>
        {
            refuse(
                "TRYAGAIN this node has not caught up, and does not know yet whether it is a shard",
            );
        }
        Shard::Status => outbox.answer(protocol, |encoder| status::answer(node, engine, encoder)),
        Shard::Sizes => outbox.answer(protocol, |encoder| status::sizes(engine.store(), encoder)),
        #[cfg(feature = "trial")]
        Shard::Hold(step) => {
            node.sharding.hold.wanted.replace(step.into());
            outbox.answer(protocol, |encoder| encoder.ok());
        }
        _ if queue.waiting.borrow().len() >= QUEUED_MAX => {
            refuse("TRYAGAIN too many SHARD commands are waiting")
        }
        _ => {
            let args = args.to_owned();
            let reply_to = ReplyHandle::reserve(outbox, args.size(), protocol);
            queue.waiting.borrow_mut().push_back((args, reply_to));
            queue.added.notify_one();
        }
    }
}

/// Runs the queued commands, one at a time.
pub(super) async fn run(node: Rc<Node>) {
    let queue = &node.sharding.commands;
    loop {
        let next = queue.waiting.borrow_mut().pop_front();
        let Some((args, reply_to)) = next else {
            queue.added.notified().await;
            continue;
        };
        // A command borrows from its arguments, so only those were queued. They have parsed before.
        let Ok(Command::Shard(command)) = command::parse(args.args()) else {
            continue;
        };

        // `MEET` needs no gossip, because `kv cluster add` tells every shard itself.
        let needs_gossip = !matches!(command, Shard::Meet(_));
        let done = perform(&node, command).await.and_then(|()| view(&node));
        node.sharding.planned.notify_one();
        if needs_gossip {
            node.sharding.view_changed.send_replace(());
        }

        reply_to.fill(|encoder| match (done, command) {
            (Ok(view), Shard::Join(..)) => encoder.integer(view.own.id.into()),
            (Ok(_), _) => encoder.ok(),
            (Err(error), _) => encoder.error(&error),
        });
    }
}

/// Carries out one queued command. It fails on a node that does not lead.
async fn perform(node: &Node, command: Shard<'_>) -> Answer {
    // The checks below must see everything that was committed before.
    barrier(node).await?;
    gossip::recover(node).await?;

    // Only `CREATE` and `JOIN` work on a group that is not a shard yet.
    let own_view = match (command, view(node)) {
        (Shard::Create { is_forced }, Err(_)) => {
            if let Some(ago) = node.look(|engine| engine.common().gate.since_cross_slot())
                && !is_forced
            {
                return Err(format!(
                    "ERR a request had keys of several slots {} s ago, which a shard refuses: give such keys \
                     one {{hash tag}}, or use --force",
                    ago.as_secs()
                ));
            }
            // A new cluster gets a random id.
            let cluster = seed();
            let group = node.group.value();
            return propose(node, ShardChange::Create { cluster, group }).await;
        }
        (Shard::Join(cluster, contact), Err(_)) => return join(node, cluster, contact).await,
        (_, own_view) => own_view?,
    };

    match command {
        Shard::Create { .. } | Shard::Join(..) if own_view.own.is_removed => {
            Err("ERR this group was removed from a cluster; use a new group".into())
        }
        Shard::Join(cluster, _) if cluster != own_view.cluster => {
            Err("ERR this group is a shard of another cluster".into())
        }
        // A repeated `JOIN` only has to exchange views.
        Shard::Join(_, (id, address)) | Shard::Meet((id, address)) => {
            let mut caller = Caller::at(node, own_view.cluster, vec![(id, address.into())]);
            gossip::exchange(node, &mut caller).await.map(drop)
        }
        Shard::Move {
            target,
            slots,
            rate,
            allows_large,
        } => {
            for slots in ranges(slots.slots()) {
                let plan = Plan {
                    slots,
                    target,
                    rate,
                    allows_large,
                };
                node.sharding.troubles.borrow_mut().replan(slots);
                propose(node, ShardChange::Plan { plan }).await?;
            }
            Ok(())
        }
        Shard::Stop => {
            node.sharding.troubles.borrow_mut().replan(ALL_SLOTS);
            propose(node, ShardChange::Stop { slots: ALL_SLOTS }).await
        }
        Shard::Pause(millis) => propose(node, ShardChange::Pause { millis }).await,
        Shard::Leave => {
            let shard = own_view.own.id;
            propose(node, ShardChange::Remove { shard }).await
        }
        Shard::Forget(shard) if Caller::of(node, shard).is_running().await => Err(format!(
            "ERR shard {shard} is not lost, because a node of it answers: use `kv cluster remove`, or \
             `kv recover` if it has no majority"
        )),
        Shard::Forget(shard) => propose(node, ShardChange::Remove { shard }).await,
        Shard::Adopt(slots) => adopt(node, slots).await,
        // A repeated `CREATE` has nothing left to do, and the queries are never queued.
        Shard::Create { .. } | Shard::Status | Shard::Sizes => Ok(()),
        #[cfg(feature = "trial")]
        Shard::Hold(_) => Ok(()),
    }
}

/// Makes this empty group a shard of `cluster`, through the node with this id and peer address.
async fn join(node: &Node, cluster: u64, (id, address): (u64, &str)) -> Answer {
    // The cluster should not reserve a number for a group that cannot take it.
    if !node.look(|engine| engine.store().is_empty()) {
        return Err("ERR only an empty group can be added to a cluster".into());
    }

    let mut registrar = Caller::at(node, cluster, vec![(id, address.into())]);
    let mut theirs = registrar.view(Request::Survey).await?;
    // All members must be able to read the entries of a shard.
    node.with_engine(|engine| engine.objection(Version::SIXTH))
        .map_or(Ok(()), Err)?;

    // The live shard with the lowest id assigns all new ids, so that no two groups get the same.
    let lowest = theirs
        .peers
        .iter()
        .filter(|peer| !peer.is_removed && peer.revision > 0)
        .min_by_key(|peer| peer.id);
    if let Some(lowest) = lowest.filter(|peer| theirs.own.is_removed || peer.id < theirs.own.id) {
        registrar = Caller::at(node, cluster, contacts(lowest));
        theirs = registrar.view(Request::Survey).await?;
    }

    // An interrupted attempt may have reserved an id for this group already.
    let group = node.group.value();
    let reserved = theirs
        .peers
        .iter()
        .find(|peer| peer.group == group && !peer.is_removed);
    let shard = reserved.map_or_else(|| theirs.next_id(), |peer| peer.id);

    // The registrar reserves the id in its log. That fails if another group has just taken the id.
    let change = ShardChange::Admit {
        cluster,
        shard,
        group,
    };
    let admitted = registrar.call(Request::Commit { change }).await;
    let theirs = registrar.view(Request::Survey).await?;
    if admitted.is_err() && theirs.next_id() > shard {
        return Err("TRYAGAIN another group has just been added".into());
    }
    admitted?;

    let view = &theirs.to_bytes();
    propose(node, ShardChange::Join { shard, group, view }).await?;
    gossip::exchange(node, &mut registrar).await.map(drop)
}

/// Makes this shard the owner of slots whose data is lost, after checking that no other shard owns
/// them or is moving them.
async fn adopt(node: &Node, slots: SlotList<'_>) -> Answer {
    let is_wanted = |slot: &u16| with_shard(node, |own| own.holds(*slot)) != Some(true);
    let wanted = ranges(slots.slots().filter(is_wanted));
    // The owners of all slots as this shard knows them, and the ids of the other shards.
    let claims = || Answer::Ok((view(node)?.runs, gossip::others(node).unwrap_or_default()));

    // A slot that moves between the replies of two shards shows in neither. But each change of
    // owner raises the generation of the slot's claim. So survey all shards twice, and require that
    // the second round changes no claim.
    let mut before = None;
    for _ in 0..2 {
        let (_, others) = before.insert(claims()?);
        for id in others {
            let theirs = Caller::of(node, *id).view(Request::Survey).await?;
            if let Some(slot) = wanted
                .iter()
                .find_map(|slots| first_in_use(&theirs, *slots))
            {
                return Err(format!("ERR shard {id} owns slot {slot}, or is moving it"));
            }
            gossip::learn(node, &theirs).await?;
        }
    }
    if before != Some(claims()?) {
        return Err("TRYAGAIN slots are moving".into());
    }

    for slots in wanted {
        propose(node, ShardChange::Adopt { slots }).await?;
    }
    Ok(())
}

/// One of `slots` that the shard with this view owns or is moving, if there is any.
fn first_in_use(view: &View, slots: Slots) -> Option<u16> {
    let moves = view
        .incoming
        .iter()
        .chain(view.outgoing.iter().map(|(of, _)| of));
    let mut used = status::owned_slots(view).chain(moves.map(|of| of.slots));
    used.find(|range| range.first <= slots.last && slots.first <= range.last)
        .map(|range| range.first.max(slots.first))
}
