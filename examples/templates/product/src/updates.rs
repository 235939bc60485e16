//! Installs an urgent image, carries out the steps of `lamp_logic::updater`, and ends each trial.

use cortex_m::peripheral::SCB;
use defmt::{info, warn};
use embassy_time::{Duration, Instant, Timer, with_timeout};
use heapless::Vec;
use lamp::ecc::CheckedFlash;
use lamp::watchdog;
use lamp_logic::MEMBERS_MAX;
use lamp_logic::boot::{self, Boot};
use lamp_logic::turns::{self, Action};
use lamp_logic::updater::{Reason, Start, Step, Updater};
use raft_driver::runner::StateMachine;

use crate::state::{Command, State};
use crate::{CALL_TIMEOUT, Node, RELEASE, supervision};

/// A new image's node runs this long before it may be confirmed, so that an early hang reverts it.
const TRIAL_MIN: Duration = Duration::from_secs(12);
const TRIAL_MAX: Instant = Instant::from_secs(30);
// An image that never feeds the watchdog must not pass, even if the watchdog's clock is slow.
const _: () = assert!(TRIAL_MIN.as_millis() > watchdog::PERIOD_MILLIS * 5 / 4);
/// The bootloader clears the log's buffer, so a probe must have polled it before a reset.
const LOG_PAUSE: Duration = Duration::from_millis(500);

pub type Images = boot::Images<'static, CheckedFlash>;

/// Installs an urgent image at once, or returns the release that waits for a turn. It also logs a
/// failed urgent image, which must happen before the node can crash.
pub async fn check_slot(images: &Images) -> Option<u32> {
    match images.request_urgent_swap() {
        Ok(Some(update)) => {
            warn!("release {} is urgent, and is installed now", update.release);
            reset().await;
        }
        Ok(None) => {}
        Err(_) => warn!("the flash has failed, so the urgent image is not installed"),
    }
    if images.boot() == Boot::OnTrial {
        return None;
    }
    let waiting = images.ordinary_update().map(|update| update.release);
    match waiting {
        Ok(release) => info!("release {} waits in the slot", release),
        Err(reason) => info!("no update waits: {}", reason),
    }
    waiting.ok()
}

/// During a trial, returns the state's version in the previous image. An image that cannot write
/// that version reverts at once: the runner would notice only at a snapshot, perhaps too late.
pub async fn begin_trial(images: &Images) -> Option<u8> {
    if images.boot() != Boot::OnTrial {
        return None;
    }
    let previous = images
        .previous()
        .expect("the slot holds the previous image");
    info!(
        "it is on trial, and can revert to release {}",
        previous.release
    );
    let written = State::default()
        .downgrade()
        .map_or(State::VERSION, |(version, _)| version);
    if written > previous.state_version {
        warn!("`downgrade` must give version {}", previous.state_version);
        reset().await;
    }
    Some(previous.state_version)
}

/// Spawn it before anything can wait, so that the deadline holds whatever the image waits for.
#[embassy_executor::task]
pub async fn limit_trial(images: &'static Images) {
    // Later, a request for a swap would look like a trial too.
    if images.boot() != Boot::OnTrial {
        return;
    }
    Timer::at(TRIAL_MAX).await;
    if images.boot() != Boot::OnTrial {
        return;
    }
    warn!("release {} has not rejoined the group in time", RELEASE);
    Timer::after(LOG_PAUSE).await;
    // A confirmation during the pause ends the turn, and the next board may then be swapping.
    if images.boot() == Boot::OnTrial {
        SCB::sys_reset();
    }
}

#[embassy_executor::task]
pub async fn take_turns(
    node: Node,
    images: &'static Images,
    board: u8,
    nonce: u64,
    waiting: Option<u32>,
) {
    if images.boot() == Boot::OnTrial {
        Timer::after(TRIAL_MIN).await;
    }
    if images.is_on_urgent_trial() {
        // This may be the first mended board, so it cannot wait for a commit.
        supervision::next_feed().await;
        confirm(node, images);
    }
    let mut updater = Updater::new(Start {
        board,
        nonce,
        boot: images.boot(),
        running: RELEASE,
        waiting,
    });

    let mut logged = Reason::NothingToDo;
    loop {
        let next = |state: &State| {
            // An outvoted board is not current. It takes part, because the update may be the cure.
            if !node.is_current() && !node.is_outvoted() {
                return None;
            }
            let voters: Vec<u8, MEMBERS_MAX> = node.voters()?.map(|id| id.value() as u8).collect();
            let step = updater.next(&state.turns, &voters, Instant::now().as_millis());
            (step != Step::Wait(logged)).then_some(step)
        };
        match node.wait_for(next).await {
            Step::Wait(reason) => {
                log(reason);
                logged = reason;
            }
            Step::Execute(command) => {
                if command.action == Action::Begin {
                    // This spares the others an election timeout.
                    let _ = with_timeout(CALL_TIMEOUT, node.transfer_leadership()).await;
                }
                if !execute(node, command).await {
                    Timer::after_millis(500).await;
                }
            }
            Step::Swap => {
                info!("this board swaps its images");
                images.request_swap().expect("the flash works");
                reset().await;
            }
            Step::Confirm => {
                confirm(node, images);
                updater.handle_confirmed();
            }
        }
    }
}

/// Your own checks of a new image belong before these calls.
fn confirm(node: Node, images: &Images) {
    images.confirm().expect("the flash works");
    node.confirm_update();
    info!("release {} is confirmed", RELEASE);
}

async fn reset() -> ! {
    Timer::after(LOG_PAUSE).await;
    SCB::sys_reset()
}

/// Lets the group try a failed image again.
pub async fn clear_failure(node: Node) {
    match node.peek(|state| state.turns.clear_command()).flatten() {
        Some(command) if execute(node, command).await => info!("the failure is cleared"),
        Some(_) if node.is_outvoted() => warn!("this board is outvoted, and learns no outcome"),
        Some(_) => warn!("the group does not answer; try again"),
        None => info!("this board knows of no failed update"),
    }
}

/// Returns whether the command is known to be applied.
async fn execute(node: Node, command: turns::Command) -> bool {
    let outcome = with_timeout(CALL_TIMEOUT, node.execute(&Command::Turns(command))).await;
    matches!(outcome, Ok(Ok(_)))
}

fn log(reason: Reason) {
    match reason {
        Reason::NothingToDo => {}
        Reason::TurnOf(board) => info!("it is the turn of board {}", board),
        Reason::AnswerOf(board) => info!("the update waits for board {} to run and have it", board),
        Reason::TooFewVoters => warn!("the update waits for a third voter"),
        Reason::Failed(failure) => warn!(
            "release {} has failed on board {}; stage a higher one, or hold a button to try again",
            failure.release, failure.board
        ),
    }
}
