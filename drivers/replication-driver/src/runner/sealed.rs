//! Runs the worker over a sealed link, and recreates that link when it needs another start.
//!
//! A sealed link encrypts and authenticates its frames. A *start* is one incarnation of that link,
//! and its number keeps the nonces of different starts apart. A peer that has seen the number or a
//! later one *objects*, and the link then ends with `StartReused`.
//!
//! A start number is durable before anything is sealed under it. Unlike a Raft node, a device whose
//! flash was erased or restored may go on at once, because its peers refill the map.

use core::convert::Infallible;
use core::num::NonZeroU32;

use clocks::{Instant, Jitter};
use embedded_storage_async::nor_flash::NorFlash;
use links::sealed::{OVERHEAD_BYTES, Sealed, Start};
use links::{Link, Timer};
use quorum::NodeId;

use super::worker::Worker;
use crate::{Error, MESSAGE_BYTES_MAX, Replica};

/// The length of the longest message after sealing.
const FRAME_BYTES_MAX: usize = MESSAGE_BYTES_MAX + OVERHEAD_BYTES;
/// A start that lasts this many idle intervals (`Config::idle_interval`) is *stable*. Two running
/// devices with one id end each other's starts sooner.
const STABLE_START_INTERVALS: u64 = 2;
/// The most objections of any kind between two stable starts.
const OBJECTIONS_MAX: u8 = 64;

/// Runs one start after another, until an error occurs that a new start cannot cure.
pub(super) async fn run<
    Flash: NorFlash,
    Net: Link,
    Time: Timer,
    const KEYS: usize,
    const VALUE: usize,
    const PEERS: usize,
>(
    worker: &mut Worker<'_, Flash, Time, KEYS, VALUE, PEERS>,
    link: &mut Net,
    key: &[u8; 32],
    entropy: u64,
) -> Error<Flash::Error, Net::DriverError> {
    worker.shared.is_stopped.set(false);
    let mut random = Jitter::new(entropy);
    // The lowest start number that the latest objection allows.
    let mut start_min = NonZeroU32::MIN;
    // Only objections that point to a rival, a running device with this id, use up a restart.
    let mut restarts_left = PEERS + 1;
    // After this time, a link that has no room for another peer is recreated.
    let mut renew_from = Instant::ZERO;
    let mut objections = 0;
    loop {
        let start = Start::next(worker.start_number, start_min, random.next_u64());
        let started_at = worker.timer.now();
        let Err(error) = run_start(worker, link, key, start, renew_from).await;

        let now = worker.timer.now();
        let idle = worker.shared.replica.borrow().schedule().idle;
        if now.saturating_since(started_at) >= idle.saturating_mul(STABLE_START_INTERVALS) {
            // Allow twice as many restarts as at first, so that this device outlasts a rival that
            // is switched on later.
            restarts_left = 2 * (PEERS + 1);
            objections = 0;
        }

        match error {
            // Many objections can be harmless: each peer may remember another number, and replayed
            // frames name more. A rival may cause only a few restarts, because the two devices
            // would restart in turns and wear out their flash.
            Error::Link(links::Error::StartReused { start_min: min })
                if restarts_left > 0 && objections < OBJECTIONS_MAX =>
            {
                objections += 1;
                restarts_left -= usize::from(Start::has_rival(worker.start_number, min));
                start_min = min;
            }
            // Only a new start frees the sessions of devices that have gone. It costs a write to
            // flash and handshakes, and does not help if all are still there, so it happens at most
            // once in an idle interval.
            Error::Link(links::Error::TooManyPeers) => renew_from = now.saturating_add(idle),
            _ => {
                let retry_at = match worker.retry_or_stop(error) {
                    Ok(retry_at) => retry_at,
                    Err(error) => return error,
                };
                worker.timer.sleep_until(retry_at).await;
            }
        }
    }
}

/// Stores the start's number, and serves until its link ends. `start` is `None` if the numbers are
/// used up.
async fn run_start<
    Flash: NorFlash,
    Net: Link,
    Time: Timer,
    const KEYS: usize,
    const VALUE: usize,
    const PEERS: usize,
>(
    worker: &mut Worker<'_, Flash, Time, KEYS, VALUE, PEERS>,
    link: &mut Net,
    key: &[u8; 32],
    start: Option<Start>,
    renew_from: Instant,
) -> Result<Infallible, Error<Flash::Error, Net::DriverError>> {
    let replica = &worker.shared.replica;
    let bytes_max = link.message_bytes_max();
    let limited = replica
        .borrow_mut()
        .limit_messages(bytes_max, OVERHEAD_BYTES);
    limited.map_err(Error::Config)?;

    let start = start.ok_or(Error::Link(links::Error::StartExhausted))?;
    let number = start.number().get();
    worker.store_start(number).await.map_err(Error::Flash)?;

    let mut sealed = seal(&replica.borrow(), link, key, start).map_err(Error::Link)?;
    worker.serve(&mut sealed, renew_from).await
}

/// Seals the link and starts the handshakes, which tell the peers of this start.
fn seal<'l, Net: Link, const KEYS: usize, const VALUE: usize, const PEERS: usize>(
    replica: &Replica<KEYS, VALUE, PEERS>,
    link: &'l mut Net,
    key: &[u8; 32],
    start: Start,
) -> Result<Sealed<FullLength<'l, Net>, PEERS, FRAME_BYTES_MAX>, links::Error<Net::DriverError>> {
    let mut sealed = Sealed::new(FullLength(link), replica.node(), key, start)?;
    sealed.report_unauthentic();
    for peer in replica.retained_peers() {
        sealed.connect(peer)?;
    }
    Ok(sealed)
}

/// A link that claims to carry `FRAME_BYTES_MAX`, the length of [`Sealed`]'s buffer, even if its
/// frames are shorter. Every sealed message still fits, because `run_start` has limited the
/// replica's messages to the real length.
struct FullLength<'l, Net>(&'l mut Net);

impl<Net: Link> Link for FullLength<'_, Net> {
    type DriverError = Net::DriverError;

    fn message_bytes_max(&self) -> usize {
        FRAME_BYTES_MAX
    }

    fn send(
        &mut self,
        to: NodeId,
        message: &[u8],
    ) -> impl Future<Output = Result<(), links::Error<Net::DriverError>>> {
        self.0.send(to, message)
    }

    fn receive(
        &mut self,
        buffer: &mut [u8],
    ) -> impl Future<Output = Result<(NodeId, usize), links::Error<Net::DriverError>>> {
        self.0.receive(buffer)
    }
}
