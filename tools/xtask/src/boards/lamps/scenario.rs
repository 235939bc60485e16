//! The faults that the three boards go through, while their buttons are pressed.
//!
//! Each step waits for an observation and not for a time. The README's application reports no
//! answers, so with it a lamp is the acknowledgement, and a loss shows as lamps that stay too dim.
//! Firmware 2 reports every answer, so all faults are repeated on it with exact bounds.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use super::ALL;
use super::checker::Violation;
use super::group::{Firmware, Group, Lamp};
use super::hub::random;

/// A step takes about a second, so this only guards against a hang.
const HANG: Duration = Duration::from_secs(300);
/// When a step that may have begun too early begins again.
const RETRY: Duration = Duration::from_secs(10);
/// More commands of 9 bytes than a log window of 2,048 holds, and too few to wrap the brightness.
const WINDOW_COMMANDS: u64 = 230;
/// The number of frames after which a board that can catch up has done so.
const CATCH_UP_FRAMES: u64 = 20;
/// The numbers of frames in three rounds of heartbeats, and between two requests for admission with
/// room to spare.
const LEADER_FRAMES: usize = 12;
const ADMISSION_FRAMES: usize = 32;
const RED: u32 = 0xff_0000;

pub(super) fn run(group: &mut Group) -> Result<()> {
    group.power_on(&ALL)?;
    advance(group, &ALL, 6)?;
    settle(group)?;
    faults(group).context("on firmware 1")?;
    rolling_update(group).context("in the rolling update")?;
    faults(group).context("on firmware 2")?;
    group.key(0, b'r')?;
    let is_red = |lamp: Lamp| lamp.colour == RED;
    let red = |group: &Group| group.boards.iter().all(|it| it.lamp.is_some_and(is_red));
    wait(group, "the new command", &[], red)?;
    settle(group)?;
    report(group)?;
    planted_faults(group)
}

/// No board restarts twice in one term, because the leader would then ignore its presses for ten
/// seconds.
fn faults(group: &mut Group) -> Result<()> {
    let old_leader = leader(group)?;
    without(group, old_leader).context("without the leader")?;
    let follower = next(leader(group)?);
    without(group, follower).context("without a follower")?;

    let word = || b'A' + random(26) as u8;
    let old_leader = leader(group)?;
    tear(group, old_leader, word()).context("after the leader's torn write")?;
    let follower = next(leader(group)?);
    tear(group, follower, word()).context("after a follower's torn write")?;
    tear(group, next(follower), b'e').context("after a torn erase")?;

    let erased = leader(group)?;
    group.erase(erased)?;
    settle(group).context("after the leader was erased")?;
    // A board that is no voter yet keeps asking both others.
    let is_voter = |group: &Group| group.hub.traffic().leader(ADMISSION_FRAMES).is_some();
    wait(group, "the erased board's admission", &[], is_voter)?;
    without(group, next(erased)).context("with the erased board in the majority")?;

    press_ready(group, &ALL)?;
    group.power_off(&ALL)?;
    group.power_on(&ALL)?;
    settle(group).context("after a power cut of all boards")
}

/// Two boards go on while the third is off, and then it catches up.
fn without(group: &mut Group, board: usize) -> Result<()> {
    let mut limit = RETRY;
    loop {
        press_ready(group, &ALL)?;
        group.power_off(&[board])?;
        let goal = group.checker.applied_min + 6;
        let has_advanced = within(limit, group, &ALL, |it| it.checker.applied_min >= goal)?;
        group.power_on(&[board])?;
        settle(group)?;
        if has_advanced {
            return Ok(());
        }
        // The machine is slow, or a board that has just joined was no voter yet.
        limit *= 2;
        ensure!(limit < HANG, "two boards make no progress");
    }
}

/// The board loses power in the flash operation that the key selects, and starts again.
fn tear(group: &mut Group, board: usize, key: u8) -> Result<()> {
    group.key(board, key)?;
    // A page has room for fewer records than this.
    let limit = group.checker.applied_min + 500;
    let is_over = |group: &Group| !group.is_on(board) || group.checker.applied_min > limit;
    wait(group, "the power cut", &ALL, is_over)?;
    ensure!(!group.is_on(board), "the board does not use its flash");
    group.power_on(&[board])?;
    settle(group)
}

/// Updates one board at a time. The last one misses so much that it needs a snapshot of firmware 2.
fn rolling_update(group: &mut Group) -> Result<()> {
    // A snapshot is due at half of the window.
    let missing = (WINDOW_COMMANDS / 2 + 5).saturating_sub(group.checker.applied_min);
    fill_log(group, missing)?;
    settle(group)?;
    for board in [0, 1] {
        group.install(board, Firmware::Second)?;
        advance(group, &ALL, 6)?;
        settle(group)?;
    }
    ensure!(
        group.upgrades > 0,
        "no snapshot of firmware 1 was converted"
    );
    let old = 2;
    group.power_off(&[old])?;
    let known_max = group.checker.applied_max;
    fill_log(group, WINDOW_COMMANDS)?;
    group.power_on(&[old])?;
    let goal = group.hub.traffic().sent[old] + CATCH_UP_FRAMES;
    let has_answered = |group: &Group| group.hub.traffic().sent[old] >= goal;
    wait(group, "the old board's frames", &[], has_answered)?;
    let shown = group.boards[old].lamp.map(|lamp| lamp.brightness);
    ensure!(
        shown != Some(group.checker.applied_min as u8) && shown.map(u64::from) <= Some(known_max),
        "the old board has caught up, so it needed no snapshot of firmware 2: {group}"
    );
    advance(group, &[0, 1], 4).context("while the old board stays behind")?;
    group.install(old, Firmware::Second)?;
    settle(group)
}

fn report(group: &Group) -> Result<()> {
    let traffic = group.hub.traffic();
    let (dropped, damaged, repeated) = (traffic.dropped, traffic.damaged, traffic.repeated);
    ensure!(
        dropped * damaged * repeated > 0,
        "a kind of fault is missing"
    );
    println!(
        "   three Cortex-M4 with lamps agree on {} presses, after a rolling update, two erased boards \
         and {} power cuts ({} in flash operations)",
        group.checker.applied_min, group.power_cuts, group.tears
    );
    let frames: u64 = traffic.sent.iter().sum();
    println!("   {frames} frames: {dropped} dropped, {damaged} damaged, {repeated} repeated");
    Ok(())
}

/// The negative controls: unless the checker catches these faults, its silence proves nothing.
fn planted_faults(group: &mut Group) -> Result<()> {
    // A press that the checker has not counted looks like one that is applied twice.
    let mut presses = 0;
    let mut uncounted = |group: &mut Group| {
        let start = Instant::now();
        while start.elapsed() < HANG {
            if group.is_ready(0) {
                group.press(0)?;
                group.checker.applied_max -= 1;
                presses += 1;
            }
            group.adapt_clocks(start)?;
            group.poll()?;
        }
        Ok(())
    };
    expect(uncounted(group), Violation::AppliedTwice)?;
    group.checker.applied_max += presses;
    settle(group)?;

    // All flashes forget what was written after this copy.
    group.power_off(&ALL)?;
    let files = ALL.map(|board| (group.flash(board), group.flash(board).with_extension("old")));
    for (flash, copy) in &files {
        fs::copy(flash, copy)?;
    }
    group.power_on(&ALL)?;
    settle(group)?;
    group.power_off(&ALL)?;
    for (flash, copy) in &files {
        fs::rename(copy, flash)?;
    }
    group.power_on(&ALL)?;
    expect(settle(group), Violation::Lost)?;
    println!("   negative controls: a press too many and flashes that forget are caught");
    Ok(())
}

fn expect(result: Result<()>, violation: Violation) -> Result<()> {
    match result {
        Ok(()) => bail!("the checker has missed a planted fault: {violation}"),
        Err(error) if error.downcast_ref() == Some(&violation) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Waits until no press is in flight, and all lamps show everything that is acknowledged.
fn settle(group: &mut Group) -> Result<()> {
    let is_idle = |group: &Group| ALL.iter().all(|board| group.is_ready(*board));
    wait(group, "the presses in flight", &[], is_idle)?;
    if (group.boards.iter()).all(|board| board.firmware == Firmware::Second) {
        // The hub keeps the order of frames. So once a board has an answer, each of its earlier
        // presses is applied or never will be.
        for board in ALL {
            let answers = group.checker.answers.len();
            let has_answer = |group: &Group| group.checker.answers.len() > answers;
            wait(group, "an answer", &[board], has_answer)?;
            wait(group, "the button", &[], is_idle)?;
        }
        group.checker.close();
    }
    wait(group, "equal lamps", &[], |group| {
        let [first, second, third] = group.boards.each_ref().map(|board| board.lamp);
        let is_current = |lamp: Lamp| lamp.brightness == group.checker.applied_min as u8;
        first.is_some_and(is_current) && first == second && first == third
    })
}

/// Presses buttons until the brightness has risen by `steps`.
fn advance(group: &mut Group, boards: &[usize], steps: u64) -> Result<()> {
    let goal = group.checker.applied_min + steps;
    wait(group, "progress", boards, |it| {
        it.checker.applied_min >= goal
    })
}

/// Like [`advance`] on all boards, but without faults, because each lost frame costs a timeout.
fn fill_log(group: &mut Group, steps: u64) -> Result<()> {
    group.hub.traffic().is_clean = true;
    advance(group, &ALL, steps)?;
    group.hub.traffic().is_clean = false;
    Ok(())
}

fn leader(group: &mut Group) -> Result<usize> {
    let mut leader = None;
    wait(group, "a leader", &[], |group| {
        leader = group.hub.traffic().leader(LEADER_FRAMES);
        leader.is_some()
    })?;
    leader.context("there is no leader")
}

fn next(board: usize) -> usize {
    (board + 1) % ALL.len()
}

fn press_ready(group: &mut Group, boards: &[usize]) -> Result<()> {
    for &board in boards {
        if group.is_ready(board) {
            group.press(board)?;
        }
    }
    Ok(())
}

/// Keeps pressing the buttons of `boards` until the condition holds.
fn wait(
    group: &mut Group,
    what: &str,
    boards: &[usize],
    condition: impl FnMut(&Group) -> bool,
) -> Result<()> {
    if !within(HANG, group, boards, condition)? {
        let acknowledged = group.checker.applied_min;
        bail!("hung while waiting for {what}, with {acknowledged} presses acknowledged: {group}");
    }
    Ok(())
}

/// Like [`wait`], but returns false after `limit` without progress.
fn within(
    limit: Duration,
    group: &mut Group,
    boards: &[usize],
    mut condition: impl FnMut(&Group) -> bool,
) -> Result<bool> {
    let mut progress = (group.checker.applied_min, Instant::now());
    while !condition(group) {
        if group.checker.applied_min > progress.0 {
            progress = (group.checker.applied_min, Instant::now());
        }
        group.adapt_clocks(progress.1)?;
        if progress.1.elapsed() > limit {
            return Ok(false);
        }
        press_ready(group, boards)?;
        group.poll()?;
    }
    Ok(true)
}
