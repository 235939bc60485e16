//! One test for each rule, on plain numbers.

use super::*;
use Kind::{Command, Read};

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

const TIMEOUT: Duration = millis(10_000);

const fn commands(commands: u64) -> Load {
    Load { commands, reads: 0 }
}

/// A member of three, whose state takes 100 commands or 1,000 reads in a second.
struct Member {
    overload: Overload,
    now: Instant,
}

impl Member {
    fn new() -> Self {
        let overload = Overload::new(millis(4000));
        let mut member = Member {
            overload,
            now: Instant::ZERO,
        };
        member.apply(1000, 10_000);
        member.overload.on_started(member.now);
        member.pass(1000);
        let reads = Load {
            commands: 0,
            reads: 1000,
        };
        member.overload.on_progress(member.now, reads, millis(1000));
        member.overload.on_ended();
        member.overload.review(3, 0);
        member
    }

    fn pass(&mut self, time: u64) {
        self.now = self.now.saturating_add(millis(time));
    }

    /// Runs a job that is seen only at its end.
    fn apply(&mut self, count: u64, time: u64) {
        self.overload.on_started(self.now);
        self.pass(time);
        self.finish(count);
    }

    /// Begins a job that answers nothing for this long.
    fn pause(&mut self, time: u64) {
        self.overload.on_started(self.now);
        self.pass(time);
        self.overload
            .on_progress(self.now, commands(0), Duration::ZERO);
    }

    fn finish(&mut self, count: u64) {
        self.overload
            .on_progress(self.now, commands(count), Duration::ZERO);
        self.overload.on_ended();
    }

    /// Runs a job of a second that begins with this pause, as an overloaded group of the host.
    fn run_flooded(&mut self, pause: u64, host: &mut SlowGroups) {
        self.pause(pause);
        self.pass(1000 - pause);
        self.finish(100);
        self.overload.on_expired(self.now, Command, TIMEOUT);
        self.overload
            .exchange((self.now, Duration::ZERO), 1000, host);
    }

    fn wait(&self, waited: u64, timeout: Duration) -> Wait {
        let since = self.now.saturating_sub(millis(waited));
        Wait { since, timeout }
    }

    /// The room for a new command, while the state has this many to apply.
    fn room(&self, timeout: Duration, unapplied: u64) -> u64 {
        let wait = self.wait(0, timeout);
        self.overload
            .room(self.now, Command, wait, commands(unapplied))
    }

    /// The window, without the share.
    fn window(&mut self, timeout: Duration) -> u64 {
        self.overload.share = 0;
        self.room(timeout, 0)
    }

    fn refuses(&self, timeout: Duration, ahead: u64) -> bool {
        self.overload.refuses(self.now, Command, timeout, ahead)
    }

    /// Makes 20 calls in each of 30 reviews. Some of them are dropped after `waited`.
    fn drop_calls(&mut self, count: u64, waited: u64) {
        for _ in 0..30 {
            self.pass(100);
            self.overload.on_offered(Command, 20);
            let mut dropped = Dropped::default();
            dropped.open = 200;
            (0..count).for_each(|_| dropped.add(millis(waited), TIMEOUT));
            self.overload.on_dropped(self.now, Command, &dropped);
        }
    }
}

#[test]
fn the_window_is_a_quarter_of_a_second_and_a_commit() {
    let mut member = Member::new();
    assert_eq!(member.window(TIMEOUT), 25);
    assert_eq!(member.room(TIMEOUT, 15), 10);

    // One slow commit, as during an election, does not count.
    member.overload.on_committed(millis(1500));
    assert_eq!(member.window(TIMEOUT), 25);
    member.overload.on_committed(millis(200));
    assert_eq!(member.window(TIMEOUT), 45);
}

#[test]
fn a_command_is_not_admitted_behind_more_than_it_can_wait_for() {
    let mut member = Member::new();
    assert_eq!(member.window(millis(200)), 15);
    member.apply(100, 1000);
    let old = member.wait(9600, TIMEOUT);
    assert_eq!(
        member.overload.room(member.now, Command, old, commands(25)),
        5
    );
}

#[test]
fn slow_transactions_get_a_window_of_three() {
    let mut member = Member::new();
    member.pause(600);
    member.finish(60);
    assert_eq!(member.window(TIMEOUT), 25);
    member.pause(600);
    member.finish(60);
    assert_eq!(member.window(TIMEOUT), 180);
}

#[test]
fn the_window_leaps_if_size_costs_nothing() {
    let mut member = Member::new();
    member.apply(10, 1000);
    member.apply(20, 2000);
    assert_eq!(member.window(TIMEOUT), 3);
    member.apply(40, 2000);
    assert_eq!(member.window(TIMEOUT), 320);
}

#[test]
fn the_window_does_not_leap_after_a_costly_command() {
    let mut member = Member::new();
    member.apply(1, 1000);
    member.overload.on_started(member.now);
    for _ in 0..10 {
        member.pass(100);
        member
            .overload
            .on_progress(member.now, commands(10), Duration::ZERO);
    }
    member.overload.on_ended();
    assert_eq!(member.window(TIMEOUT), 25);
}

#[test]
fn a_member_has_its_share_of_a_full_log() {
    let mut member = Member::new();
    assert_eq!(member.room(TIMEOUT, 200), 0);
    member.apply(50, 500);
    assert_eq!(member.room(TIMEOUT, 200), 15);
    member.overload.on_admitted(15);
    assert_eq!(member.room(TIMEOUT, 200), 0);
}

#[test]
fn the_slow_groups_of_a_host_share_a_window() {
    let mut host = SlowGroups::default();
    let [mut flooded, mut other, mut idle, mut quick] = [(); 4].map(|()| Member::new());
    let mut exchange = |member: &mut Member, unapplied| {
        let clock = (member.now, Duration::ZERO);
        member.overload.exchange(clock, unapplied, &mut host);
        member.room(TIMEOUT, unapplied)
    };
    for member in [&mut idle, &mut flooded, &mut other] {
        exchange(member, 0);
        member.apply(1, 2000);
        exchange(member, 0);
    }
    quick.pass(2000);
    exchange(&mut flooded, 1000);
    exchange(&mut other, 1000);
    assert!(exchange(&mut idle, 0) > 0);

    flooded.overload.on_expired(flooded.now, Command, TIMEOUT);
    exchange(&mut flooded, 1000);
    assert_eq!(exchange(&mut idle, 0), 0);
    assert!(idle.refuses(TIMEOUT, 1));
    assert_eq!(exchange(&mut quick, 0), 25);

    // The flooded group hangs.
    [&mut flooded, &mut idle]
        .into_iter()
        .for_each(|member| member.pass(12_000));
    for has_stalled in [false, true] {
        flooded.overload.on_expired(flooded.now, Command, TIMEOUT);
        exchange(&mut flooded, 1000);
        assert_eq!(exchange(&mut idle, 0) > 0, has_stalled);
        flooded.pass(1);
    }
}

#[test]
fn a_group_is_slow_during_a_long_pause() {
    let (mut member, mut host) = (Member::new(), SlowGroups::default());
    for (pause, is_slow) in [(1000, false), (1001, true)] {
        member.pause(pause);
        member.overload.on_expired(member.now, Command, TIMEOUT);
        let clock = (member.now, Duration::ZERO);
        member.overload.exchange(clock, 1000, &mut host);
        assert_eq!(member.overload.part.room.is_some(), is_slow);
    }
}

#[test]
fn a_group_is_slow_while_its_state_pauses_again_and_again() {
    let (mut member, mut host) = (Member::new(), SlowGroups::default());
    let mut is_slow = |pause| {
        member.run_flooded(pause, &mut host);
        member.overload.part.room.is_some()
    };
    assert_eq!(
        [300, 0, 250, 300].map(&mut is_slow),
        [false, false, false, true]
    );
    assert_eq!([0; 5].map(&mut is_slow), [true, true, true, true, false]);
}

#[test]
fn a_slow_group_has_a_reserve_in_a_full_window() {
    let [mut flooded, mut second, mut third] = [(); 3].map(|()| Member::new());
    let mut host = SlowGroups::default();
    for _ in 0..3 {
        flooded.run_flooded(300, &mut host);
        for member in [&mut second, &mut third] {
            let mut elsewhere = SlowGroups::default();
            member.run_flooded(300, &mut elsewhere);
            member.overload.leave(&mut elsewhere);
        }
    }
    let mut room = |member: &mut Member, unapplied| {
        let clock = (member.now, Duration::ZERO);
        member.overload.exchange(clock, unapplied, &mut host);
        member.overload.part.room.unwrap()
    };
    // The window has 300 commands.
    assert_eq!(room(&mut flooded, 1000), 0);
    assert_eq!(room(&mut second, 0), 150);
    assert_eq!(room(&mut second, 150), 0);
    assert_eq!([0, 20, 25].map(|it| room(&mut third, it)), [25, 5, 0]);
}

#[test]
fn reads_get_as_much_time_as_commands() {
    let member = Member::new();
    let room = |commands, reads| {
        let (wait, admitted) = (member.wait(0, TIMEOUT), Load { commands, reads });
        member.overload.room(member.now, Read, wait, admitted)
    };
    assert_eq!([room(0, 0), room(0, 50)], [50, 0]);
    assert_eq!([room(60, 0), room(60, 400)], [600, 200]);
    // A member that lags spends more time on commands.
    assert_eq!(room(500, 0), 1000);
}

#[test]
fn a_call_overtakes_only_while_older_ones_end_in_time() {
    let member = Member::new();
    let (import, ordinary) = (member.wait(5000, millis(65_000)), member.wait(0, TIMEOUT));
    let overtakes = |known| {
        let rank = |wait| member.overload.rank(member.now, wait, commands(known));
        rank(ordinary) < rank(import)
    };
    assert_eq!([100, 5000, 5500].map(overtakes), [true, true, false]);
}

#[test]
fn a_slow_leader_turns_commands_back_and_a_paused_one_does_not() {
    let mut member = Member::new();
    let turns_back =
        |member: &Member, unapplied| member.overload.turns_back(unapplied, millis(2000));
    assert!(!turns_back(&member, 190) && turns_back(&member, 210));

    member.pause(3900);
    member.overload.review(3, 350);
    assert!(!turns_back(&member, 350));
    member.finish(1);
    member.overload.review(3, 349);
    assert!(!turns_back(&member, 349));

    // The excuse ends with the backlog.
    member.apply(345, 3450);
    member.overload.review(3, 4);
    assert!(turns_back(&member, 210));

    // A costly command alone proves nothing.
    member.apply(1, 400);
    assert!(!member.overload.turns_back(100, millis(400)));
}

#[test]
fn nothing_is_refused_until_a_call_has_expired() {
    let mut member = Member::new();
    member.overload.on_waiting(member.now, Command, TIMEOUT);
    member.overload.on_expired(member.now, Read, TIMEOUT);
    assert!(!member.refuses(TIMEOUT, 1_000_000));

    member.overload.on_expired(member.now, Command, TIMEOUT);
    for _ in 0..3 {
        member.pass(374);
        assert!(member.refuses(TIMEOUT, 1_000_000));
        member.overload.on_waiting(member.now, Command, TIMEOUT);
        member.overload.review_mode(member.now, Command, None);
    }
    member.pass(375);
    assert!(!member.refuses(TIMEOUT, 1_000_000));
}

#[test]
fn an_overload_outlasts_a_long_turn_in_which_calls_wait() {
    let mut member = Member::new();
    member.overload.on_expired(member.now, Command, TIMEOUT);
    for waiting in [Some(TIMEOUT), None] {
        member.pass(3000);
        assert!(member.refuses(TIMEOUT, 1_000_000));
        member.overload.review_mode(member.now, Command, waiting);
    }
    member.pass(1000);
    assert!(!member.refuses(TIMEOUT, 1_000_000));
}

#[test]
fn calls_that_an_overload_spares_do_not_prolong_it() {
    let mut member = Member::new();
    member.overload.on_expired(member.now, Command, millis(100));
    assert_eq!(member.window(TIMEOUT), 2);
    for _ in 0..11 {
        member.pass(100);
        member.overload.on_waiting(member.now, Command, TIMEOUT);
        member
            .overload
            .review_mode(member.now, Command, Some(TIMEOUT));
    }
    assert_eq!(member.window(TIMEOUT), 25);
}

#[test]
fn an_overloaded_node_keeps_its_queues_short() {
    for (timeout, window, work) in [(TIMEOUT, 25, 100), (millis(500), 10, 10)] {
        let mut member = Member::new();
        member.overload.on_expired(member.now, Command, timeout);
        assert_eq!(member.window(TIMEOUT), window);
        assert!(!member.refuses(timeout, work - 1) && member.refuses(timeout, work));
        let is_late = |waited| {
            member
                .overload
                .is_late(member.now, Command, member.wait(waited, timeout))
        };
        assert!(!is_late(20 * work) && is_late(20 * work + 1));
        assert!(!member.refuses(millis(10_001), 1_000_000));
    }
}

#[test]
fn dropped_calls_count_as_expired_if_they_are_the_majority() {
    for (count, waited) in [(9, 1000), (20, 50)] {
        let mut member = Member::new();
        member.drop_calls(count, waited);
        assert!(!member.refuses(TIMEOUT, 1_000_000));
    }
    let mut member = Member::new();
    member.drop_calls(20, 1000);
    assert_eq!(member.window(TIMEOUT), 20);
    assert!(!member.refuses(TIMEOUT, 19) && member.refuses(TIMEOUT, 20));
}
