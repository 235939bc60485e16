//! Clients that request transfers one at a time, and send every request twice.

use core::time::Duration;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use coordination_core::Instant;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::cast::Cast;
use crate::audit::TOTAL;
use crate::book::ACCOUNTS;
use crate::link::{Frame, Link};
use crate::packet::{Order, Packet, Way};
use crate::process::{MEMBERS, now};

const CLIENTS: usize = 8;

/// After so long without an answer an order is repeated.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(250);

const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// One in this many orders exceeds the available funds.
const EXCESSIVE: u32 = 16;

/// No order has a number twice.
static ORDERS: AtomicU32 = AtomicU32::new(1);

/// What a client has heard.
#[derive(Debug)]
pub(super) struct Told {
    pub(super) order: u32,
    pub(super) is_done: bool,
    /// When the client ordered it, and when it was answered.
    pub(super) times: [Instant; 2],
}

pub(super) struct Clients {
    tasks: JoinSet<anyhow::Result<Vec<Told>>>,
    is_over: Arc<AtomicBool>,
}

impl Clients {
    pub(super) fn start(way: Way, cast: &Cast) -> anyhow::Result<Self> {
        let is_over = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for node in MEMBERS..MEMBERS + CLIENTS {
            let link = Link::open(cast.cluster, node as u64, cast.coordinator.clone())?;
            tasks.spawn(order(way, link, Arc::clone(&is_over)));
        }
        Ok(Self { tasks, is_over })
    }

    /// Waits until each client has the answer to its last order.
    pub(super) async fn finish(mut self, cast: &mut Cast) -> anyhow::Result<Vec<Told>> {
        self.is_over.store(true, Ordering::Relaxed);
        let mut told = Vec::new();
        while !self.tasks.is_empty() {
            // Clients of a process that has ended would wait for ever.
            cast.check()?;
            if let Ok(Some(ended)) = timeout(LOOK_INTERVAL, self.tasks.join_next()).await {
                told.extend(ended??);
            }
        }
        Ok(told)
    }
}

async fn order(way: Way, mut link: Link, is_over: Arc<AtomicBool>) -> anyhow::Result<Vec<Told>> {
    let mut told = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        let order = invent(way, ORDERS.fetch_add(1, Ordering::Relaxed));
        let begun = now();
        let is_done = loop {
            for _ in 0..2 {
                link.send(0, &Frame::Packet(0, Packet::Order(order)));
            }
            if let Ok(is_done) = timeout(REQUEST_TIMEOUT, answer(&mut link, order.id)).await {
                break is_done?;
            }
        };
        told.push(Told {
            order: order.id,
            is_done,
            times: [begun, now()],
        });
    }
    Ok(told)
}

/// Waits for the answer to this order; there may be late ones to others.
async fn answer(link: &mut Link, wanted: u32) -> anyhow::Result<bool> {
    loop {
        for (_, frame) in link.receive(REQUEST_TIMEOUT).await? {
            if let Frame::Packet(_, Packet::Answer { order, is_done }) = frame
                && order == wanted
            {
                return Ok(is_done);
            }
        }
    }
}

/// Any order, which follows from its number.
fn invent(way: Way, id: u32) -> Order {
    let any = id.wrapping_mul(2_654_435_769) >> 8;
    let pick = |shift: u32, bound: usize| (any >> shift) as usize % bound;
    Order {
        id,
        way,
        payer: pick(0, 2),
        accounts: [pick(1, ACCOUNTS), pick(4, ACCOUNTS)],
        amount: match id % EXCESSIVE {
            0 => TOTAL + 1,
            _ => 1 + i64::from(any >> 7) % 100,
        },
    }
}
