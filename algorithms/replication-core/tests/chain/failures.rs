//! Chains whose members lose their storage, stall, are cut off or read a wrong clock.

use std::assert_matches;

use super::*;

const LEASE_MILLIS: u64 = 400;
const DAY_MILLIS: u64 = 86_400_000;

/// Three hosts, and a stand-in for the Raft group that keeps every view.
struct Cluster {
    nodes: [Chain; 3],
    texts: [String; 3],
    views: Vec<View<3>>,
    millis: u64,
    /// Whether a message from the first member to the second is lost.
    is_cut: fn(usize, usize) -> bool,
    hung_disk: Option<usize>,
    never_compacts: Option<usize>,
    is_transfer_slow: bool,
    /// A host whose proposals do not reach the Raft group.
    without_raft: Option<usize>,
}

impl Cluster {
    fn new(first: &[usize]) -> Self {
        Self::with_copies_min(first, 1)
    }

    fn with_copies_min(first: &[usize], copies_min: usize) -> Self {
        let members: Vec<_> = first.iter().copied().map(member).collect();
        let view = View::new(&members).unwrap();
        Self {
            nodes: [0, 1, 2].map(|me| match first.contains(&me) {
                true => Chain::found(config(me), copies_min, view.clone(), at(0)),
                false => Chain::join(config(me), copies_min, at(0)),
            }),
            texts: Default::default(),
            views: vec![view],
            millis: 0,
            is_cut: |_, _| false,
            hung_disk: None,
            never_compacts: None,
            is_transfer_slow: false,
            without_raft: None,
        }
    }

    fn view(&self) -> View<3> {
        self.views.last().unwrap().clone()
    }

    fn members(&self) -> Vec<usize> {
        self.view().members().iter().map(|it| it.index()).collect()
    }

    fn decide(&mut self, change: Change) {
        let mut view = self.view();
        if view.apply(change).is_ok() {
            for node in &mut self.nodes {
                node.handle_view(at(self.millis), &view).unwrap();
            }
            self.views.push(view);
        }
    }

    fn append(&mut self, me: usize) {
        self.decide(self.view().change(Step::Append(member(me))));
        self.run(2 * LEASE_MILLIS);
    }

    /// The last host goes first, so its proposals win a race.
    fn run(&mut self, millis: u64) {
        for _ in 0..millis / 10 {
            self.millis += 10;
            [2, 0, 1].into_iter().for_each(|me| self.step(me));
        }
    }

    fn step(&mut self, me: usize) {
        let (now, node) = (at(self.millis), &mut self.nodes[me]);
        node.handle_timeout(now);
        let ticket = node.poll_persist().map(|it| it.ticket());
        if let Some(ticket) = ticket.filter(|_| self.hung_disk != Some(me)) {
            node.handle_persisted(ticket);
        }
        self.texts[me] += &applied(node);
        if self.never_compacts != Some(me) {
            node.compact(u64::MAX);
        }
        let to = node.poll_snapshot().filter(|_| !self.is_transfer_slow);
        if let Some(to) = to.map(Member::index) {
            let snapshot = node.snapshot();
            assert!(self.nodes[to].can_install(snapshot));
            self.texts[to] = self.texts[me].clone();
            self.nodes[to].handle_installed(snapshot);
        }
        while let Some(it) = self.nodes[me].poll_transmit() {
            if !(self.is_cut)(me, it.to.index()) {
                self.nodes[it.to.index()].handle_message(now, member(me), &it.message);
            }
        }
        let change = self.nodes[me].poll_change();
        if let Some(change) = change.filter(|_| self.without_raft != Some(me)) {
            self.decide(change);
        }
    }

    fn write(&mut self, text: &str) {
        for letter in text.chars() {
            let head = self.members()[0];
            self.nodes[head].propose(letter).unwrap();
            self.run(100);
        }
    }

    /// What a linearizable read answers now.
    fn read(&self, me: usize) -> Option<&str> {
        let index = self.nodes[me].read(at(self.millis), |_| true).ok()?;
        (index <= self.texts[me].len() as u64).then_some(&self.texts[me])
    }

    /// Restarts a member from a backup that holds this view and no command.
    fn roll_back(&mut self, me: usize, view: View<3>) {
        self.nodes[me] = restored(me, view, self.millis);
        self.texts[me].clear();
    }
}

fn second_start(me: usize) -> Config {
    let life = 2;
    Config { life, ..config(me) }
}

fn restored(me: usize, view: View<3>, millis: u64) -> Chain {
    let mut node = Chain::restore(second_start(me), 1, 0, at(millis));
    let (after, commands) = (0, []);
    let record = Record {
        view,
        after,
        commands,
    };
    node.recover(&record).unwrap();
    node
}

#[test]
fn wiped_member_that_replays_the_views_refuses_its_old_confirmation() {
    let mut cluster = Cluster::new(&[0, 1]);
    cluster.append(2);
    cluster.write("abc");
    assert_eq!(cluster.read(2), Some("abc"));

    let now = at(cluster.millis);
    (cluster.nodes[2], cluster.texts[2]) = (Chain::join(second_start(2), 1, now), String::new());
    let replay = cluster
        .views
        .iter()
        .map(|it| cluster.nodes[2].handle_view(now, it));
    assert_eq!(
        replay.collect::<Vec<_>>(),
        [Ok(()), Ok(()), Err(ViewError::Forgotten)]
    );
    cluster.run(2 * LEASE_MILLIS);
    assert_eq!((cluster.read(2), cluster.members()), (None, vec![0, 1]));
    cluster.append(2);
    assert_eq!(cluster.read(2), Some("abc"));
}

#[test]
fn member_that_restarts_before_it_sees_its_confirmation_accepts_it() {
    let mut cluster = Cluster::new(&[0, 1]);
    cluster.append(2);
    let [_, joining, confirmed] = cluster.views.try_into().unwrap();
    assert_eq!(
        restored(2, joining, 0).handle_view(at(0), &confirmed),
        Ok(())
    );
}

#[test]
fn rolled_back_member_stops_at_the_first_message_that_shows_a_commit() {
    for me in 0..3 {
        let mut cluster = Cluster::new(&[0, 1, 2]);
        cluster.write("ab");
        cluster.roll_back(me, cluster.view());
        cluster.without_raft = Some(me);
        cluster.run(LEASE_MILLIS / 2);
        let (node, now) = (&mut cluster.nodes[me], at(cluster.millis));
        assert_eq!(node.health(), Health::StorageLost);
        assert_eq!(node.read(now, |_| true), Err(ReadError::Outside));
        assert_eq!(node.propose('x'), Err(ProposeError::NotHead('x')));
        let mut without_another = node.view().clone();
        decide(
            &mut without_another,
            Step::Remove(member((me + 1) % 3)),
            &mut [],
        );
        assert_eq!(
            node.handle_view(now, &without_another),
            Err(ViewError::Forgotten)
        );

        cluster.run(4 * LEASE_MILLIS);
        assert!(!cluster.members().contains(&me));
        cluster.without_raft = None;
        cluster.append(me);
        assert_eq!(
            (cluster.read(me), cluster.nodes[me].health()),
            (Some("ab"), Health::Healthy)
        );
    }
}

#[test]
fn rolled_back_head_does_not_take_its_new_commands_for_those_of_its_successor() {
    let (mut nodes, view) = three();
    nodes[0].propose('a').unwrap();
    settle(&mut nodes, &[0, 1], 0);
    nodes[0] = restored(0, view.clone(), 1);
    nodes[0].propose('x').unwrap();
    for millis in [1, 101, 201] {
        settle(&mut nodes, &[0, 1, 2], millis);
    }
    assert_eq!(nodes.each_mut().map(applied), ["", "a", "a"]);
    assert_eq!(
        nodes[0].poll_change(),
        Some(view.change(Step::Remove(member(0))))
    );
}

#[test]
fn rolled_back_tail_reads_only_when_it_has_all_that_its_predecessor_has() {
    let (mut nodes, view) = three();
    nodes[0].propose('a').unwrap();
    settle(&mut nodes, &[0, 1], 0);
    // The tail may have committed and served 'a' without the others knowing.
    let mut tail = restored(2, view, 1);
    let hear = |tail: &mut Chain, from, body| {
        let message = Message {
            epoch: 1,
            stored: 1,
            committed: 0,
            body,
        };
        tail.handle_message(at(1), member(from), &message);
    };
    (0..2).for_each(|from| hear(&mut tail, from, Body::Pong(2, at(1))));
    assert_eq!(tail.read(at(1), |_| true), Err(ReadError::NoLease));
    hear(&mut tail, 1, Body::Entry(1, 'a'));
    work(&mut tail, 1);
    assert_eq!(tail.read(at(1), |_| true), Ok(1));
}

#[test]
fn member_whose_disk_hangs_is_removed_even_if_it_cannot_reach_raft() {
    for (me, without_raft) in [(0, None), (1, None), (2, None), (0, Some(0)), (2, Some(2))] {
        let mut cluster = Cluster::new(&[0, 1, 2]);
        cluster.write("a");
        (cluster.hung_disk, cluster.without_raft) = (Some(me), without_raft);
        cluster.write("b");
        cluster.run(7 * LEASE_MILLIS / 2);
        assert_eq!(
            cluster.nodes[me].health(),
            Health::Healthy,
            "it may be slow"
        );
        cluster.run(3 * LEASE_MILLIS);
        assert_eq!(cluster.nodes[me].health(), Health::StorageStalled);
        cluster.write("c");
        let text = if me == 0 { "ac" } else { "abc" };
        assert_eq!(
            (cluster.read((me + 1) % 3), cluster.members().len()),
            (Some(text), 2)
        );

        (cluster.hung_disk, cluster.without_raft) = (None, None);
        cluster.append(me);
        assert_eq!(cluster.read(me), Some(text));
    }
}

#[test]
fn member_that_never_compacts_is_removed_only_when_it_holds_up_a_command() {
    let mut cluster = Cluster::new(&[0, 1, 2]);
    cluster.never_compacts = Some(1);
    cluster.write("abcd");
    cluster.run(10 * LEASE_MILLIS);
    assert_eq!(cluster.members(), [0, 1, 2]);
    cluster.write("e");
    cluster.run(6 * LEASE_MILLIS);
    assert_eq!(
        (cluster.members(), cluster.read(2)),
        (vec![0, 2], Some("abcde"))
    );
    cluster.nodes[1].compact(0);
    assert_eq!(cluster.nodes[1].health(), Health::StorageStalled);
    cluster.nodes[1].compact(1);
    assert_eq!(cluster.nodes[1].health(), Health::Healthy);
}

#[test]
fn member_that_reaches_no_other_does_not_remove_the_two_that_reach_each_other() {
    let cuts: [fn(usize, usize) -> bool; 3] = [
        |from, to| from == 2 || to == 2,
        |_, to| to == 2,
        |from, _| from == 2,
    ];
    for is_cut in cuts {
        let mut cluster = Cluster::new(&[0, 1, 2]);
        cluster.write("a");
        cluster.is_cut = is_cut;
        cluster.run(10 * LEASE_MILLIS);
        assert_eq!(cluster.members(), [0, 1]);
    }
}

#[test]
fn last_survivor_removes_the_others_after_five_leases() {
    let mut cluster = Cluster::new(&[0, 1, 2]);
    cluster.write("a");
    cluster.is_cut = |_, _| true;
    cluster.run(9 * LEASE_MILLIS / 2);
    assert_eq!(cluster.members(), [0, 1, 2]);
    cluster.run(2 * LEASE_MILLIS);
    assert_eq!(cluster.members().len(), 1);
}

#[test]
fn chain_with_too_few_copies_commits_nothing_until_a_member_is_appended() {
    let mut cluster = Cluster::with_copies_min(&[0, 1], 2);
    cluster.write("a");
    assert_eq!(
        cluster.nodes.each_ref().map(Chain::health),
        [Health::Healthy; 3]
    );
    cluster.decide(cluster.view().change(Step::Remove(member(1))));
    cluster.write("b");
    cluster.run(2 * LEASE_MILLIS);
    assert_eq!(
        (&*cluster.texts[0], cluster.nodes[0].health()),
        ("a", Health::TooFewCopies)
    );
    cluster.append(2);
    assert_eq!([cluster.read(0), cluster.read(2)], [Some("ab"); 2]);
}

#[test]
fn member_that_has_joined_does_not_commit_alone() {
    let mut cluster = Cluster::with_copies_min(&[0, 1], 2);
    cluster.append(2);
    cluster.write("a");
    for gone in [0, 1] {
        cluster.decide(cluster.view().change(Step::Remove(member(gone))));
    }
    cluster.run(2 * LEASE_MILLIS);
    assert_eq!(cluster.members(), [2]);
    cluster.write("b");
    cluster.run(2 * LEASE_MILLIS);
    assert_eq!(
        (&*cluster.texts[2], cluster.nodes[2].health()),
        ("a", Health::TooFewCopies)
    );
}

#[test]
fn restarted_member_commits_alone_only_if_one_copy_is_enough() {
    for (copies_min, text) in [(1, "a"), (2, "")] {
        let mut cluster = Cluster::with_copies_min(&[0], copies_min);
        let record = Record {
            view: cluster.view(),
            after: 0,
            commands: ['a'],
        };
        cluster.nodes[0] = Chain::restore(second_start(0), copies_min, 0, at(0));
        cluster.nodes[0].recover(&record).unwrap();
        cluster.run(2 * LEASE_MILLIS);
        assert_eq!(cluster.texts[0], text);
    }
}

#[test]
fn one_reading_far_ahead_removes_no_member() {
    for me in 0..3 {
        let mut cluster = Cluster::new(&[0, 1, 2]);
        cluster.write("a");
        cluster.nodes[me].handle_timeout(at(DAY_MILLIS));
        assert_eq!(cluster.nodes[me].poll_change(), None);
        cluster.run(10 * LEASE_MILLIS);
        cluster.write("b");
        assert_eq!(
            (cluster.members(), cluster.read(me)),
            (vec![0, 1, 2], Some("ab"))
        );
    }
}

#[test]
fn reading_far_ahead_ends_no_promise() {
    for wrong in [DAY_MILLIS, u64::MAX / 1_000] {
        let (mut nodes, mut view) = three();
        nodes[0].propose('a').unwrap();
        for removed in [1, 2] {
            decide(&mut view, Step::Remove(member(removed)), &mut nodes[..1]);
        }
        for millis in [wrong, 1, 2, 401] {
            work(&mut nodes[0], millis);
            assert_eq!(applied(&mut nodes[0]), "", "{millis}");
        }
        work(&mut nodes[0], 402);
        assert_eq!(applied(&mut nodes[0]), "a");
    }
}

#[test]
fn pong_to_a_ping_from_the_wrong_future_grants_no_lease_when_that_time_comes() {
    let view = View::new(&[0, 1].map(member)).unwrap();
    let mut nodes = [0, 1].map(|me| Chain::found(config(me), 1, view.clone(), at(0)));
    let ping = work(&mut nodes[0], 11_000).remove(0);
    nodes[1].handle_message(at(0), member(0), &ping.message);
    let pong = work(&mut nodes[1], 0).pop().unwrap();
    assert_matches!(pong.message.body, Body::Pong(..));
    for millis in [1, 2, 6_000] {
        work(&mut nodes[0], millis);
    }
    nodes[0].handle_message(at(11_000), member(1), &pong.message);
    assert_eq!(nodes[0].read(at(11_000), |_| true), Err(ReadError::NoLease));
}

#[test]
fn member_that_lost_only_uncommitted_commands_is_sent_them_again() {
    let mut cluster = Cluster::new(&[0, 1, 2]);
    cluster.run(100);
    cluster.is_cut = |from, to| (from, to) == (1, 2);
    cluster.write("ab");
    cluster.roll_back(1, cluster.view());
    cluster.is_cut = |_, _| false;
    cluster.run(2 * LEASE_MILLIS);
    assert_eq!(
        (cluster.members(), cluster.read(1)),
        (vec![0, 1, 2], Some("ab"))
    );
}

#[test]
fn joining_member_is_not_confirmed_by_a_predecessor_that_has_not_caught_up_itself() {
    let mut cluster = Cluster::new(&[0, 1]);
    cluster.run(100);
    cluster.roll_back(1, cluster.view());
    cluster.decide(cluster.view().change(Step::Append(member(2))));
    let ping = Message {
        epoch: 2,
        stored: 0,
        committed: 0,
        body: Body::Ping(1, at(100)),
    };
    let node = &mut cluster.nodes[1];
    let grants = |node: &mut Chain| {
        work(node, 100)
            .iter()
            .any(|it| matches!(it.message.body, Body::Pong(..)))
    };
    for from in [0, 2] {
        node.handle_message(at(100), member(from), &ping);
    }
    assert!(!grants(node));
    let body = Body::Pong(2, at(100));
    node.handle_message(at(100), member(0), &Message { body, ..ping });
    assert!(grants(node));
}

#[test]
fn joining_member_with_a_slow_transfer_stays_and_blocks_no_read() {
    let mut cluster = Cluster::new(&[0, 1]);
    cluster.write("abc");
    cluster.is_transfer_slow = true;
    cluster.append(2);
    cluster.run(10 * LEASE_MILLIS);
    assert_eq!((cluster.views.len(), cluster.read(0)), (2, Some("abc")));
    cluster.is_transfer_slow = false;
    cluster.run(2 * LEASE_MILLIS);
    assert_eq!(cluster.read(2), Some("abc"));
}

#[test]
fn stalled_member_does_not_count_pings_that_it_never_sent() {
    let mut cluster = Cluster::new(&[0, 1]);
    cluster.write("a");
    (cluster.hung_disk, cluster.without_raft) = (Some(1), Some(0));
    cluster.nodes[0].propose('b').unwrap();
    for _ in 0..LEASE_MILLIS {
        cluster.millis += 10;
        for me in [0, 1] {
            cluster.without_raft = Some(me);
            cluster.step(me);
        }
    }
    assert_eq!(cluster.nodes[1].health(), Health::StorageStalled);
    (cluster.hung_disk, cluster.without_raft) = (None, Some(0));
    cluster.is_cut = |from, _| from == 0;
    cluster.run(LEASE_MILLIS / 2);
    assert_eq!(cluster.members(), [0, 1]);
}

#[test]
fn short_clock_step_back_and_forth_ends_no_promise() {
    let (mut nodes, mut view) = three();
    for millis in [10_000, 20_000] {
        settle(&mut nodes, &[0, 1, 2], millis);
    }
    nodes[0].propose('a').unwrap();
    for removed in [1, 2] {
        decide(&mut view, Step::Remove(member(removed)), &mut nodes[..1]);
    }
    for millis in [20_000, 9_800, 9_801, 20_100] {
        work(&mut nodes[0], millis);
        assert_eq!(applied(&mut nodes[0]), "", "{millis}");
    }
    work(&mut nodes[0], 20_400);
    work(&mut nodes[0], 20_800);
    assert_eq!(applied(&mut nodes[0]), "a");
}
