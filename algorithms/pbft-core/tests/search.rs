//! Bounded model checking with four members and one slot. One member is Byzantine, and broadcasts
//! every message that could help it.
//!
//! Any frame that was ever sent may arrive at any time, so retransmissions are omitted.
//! Configurations with a view change also omit votes that arrive before their proposal, and the
//! final votes, which the checker counts when they are sent.

use harness::pbft_keys::{Toy, digest};
use pbft_core::*;
use proof_kit::search::small::{Bounds, Timers};
use proof_kit::{Driver, Fault, Word, run};

use crate::judge::Laws;
use crate::liar::LYING_CLIENT;
use crate::member::{Member, Plan, Wish};
use crate::{Replica, W};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Script {
    group: Group,
    liar: u8,
    /// The last view.
    view: View,
    has_commits: bool,
    has_early_votes: bool,
    /// Whether prepares of the second view arrive.
    has_late_prepares: bool,
}

type Lies = Vec<(u8, Vec<u8>)>;

impl Script {
    /// Two requests with one number.
    fn requests(self) -> [Option<Request<'static>>; 2] {
        let keys = Toy::client(LYING_CLIENT);
        [b"attack!", b"retreat"]
            .map(|it| Some(Request::new(self.group, &keys, LYING_CLIENT, 1, it)))
    }

    fn leads(self, view: View) -> bool {
        self.group.primary(view) == self.liar
    }

    fn to_all(self, message: Message<'_>) -> Lies {
        let frame = |to| {
            (
                to,
                Toy::member(self.liar).frame(self.group, Party::Member(to), &message),
            )
        };
        (0..self.group.members())
            .filter(|to| *to != self.liar)
            .map(frame)
            .collect()
    }

    /// What the Byzantine member can send before it has received anything.
    pub(crate) fn opening(self) -> Lies {
        let (group, keys, mut lies) = (self.group, Toy::member(self.liar), Lies::new());
        for view in 0..=self.view {
            let leads = self.leads(view);
            for request in self.requests() {
                lies.extend(self.to_all(match leads {
                    true => keys.pre_prepare(group, (view, 1), request, None),
                    false => keys.prepare(group, view, 1, digest(request)),
                }));
                if self.has_commits {
                    lies.extend(self.to_all(Message::Commit {
                        view,
                        sequence: 1,
                        digest: digest(request),
                    }));
                }
            }
            // It claims nothing. To an honest primary it may also claim a certificate that it
            // cannot show.
            for claim in (0..=u32::from(!leads)).filter(|_| view > 0) {
                let mut claims = [[0; 4]; W];
                claims[0] = (claim * view).to_le_bytes();
                let change = keys.change(group, view, 0, &claims);
                lies.extend(self.to_all(if leads {
                    Message::NewView(change)
                } else {
                    Message::ViewChange(change)
                }));
            }
        }
        if self.liar != 0 {
            let request = Message::Request(self.requests()[0].unwrap());
            lies.push((0, keys.frame(group, Party::Member(0), &request)));
        }
        lies
    }

    /// As a primary it passes every view change on, and proposes both requests with every
    /// certificate.
    pub(crate) fn answer(self, frame: &[u8]) -> Lies {
        match *Frame::decode(frame).unwrap().message() {
            Message::ViewChange(change) => self.to_all(Message::NewView(change)),
            Message::Certificate { prepared, .. } => {
                let propose = |it| {
                    Toy::member(self.liar).pre_prepare(
                        self.group,
                        (self.view, 1),
                        it,
                        Some(prepared),
                    )
                };
                self.requests()
                    .into_iter()
                    .flat_map(|it| self.to_all(propose(it)))
                    .collect()
            }
            _ => Lies::new(),
        }
    }

    /// Whether an honest member's frame is part of the explored state.
    pub(crate) fn keeps(self, to: Party, frame: &[u8]) -> bool {
        let is_repair = matches!(
            Frame::decode(frame).unwrap().message(),
            Message::Status(_) | Message::Evidence(_)
        );
        matches!(to, Party::Member(_)) && !is_repair
    }

    /// Whether a frame reaches an honest member now. An early one can be delivered later.
    pub(crate) fn delivers(self, replica: &Replica, frame: &[u8]) -> bool {
        let frame = Frame::decode(frame).unwrap();
        let drops = |message| {
            let probe = Toy::member(self.liar).frame(self.group, frame.receiver(), &message);
            replica.admit(&Frame::decode(&probe).unwrap()) == Ok(Admit::Drop)
        };
        // A member that has voted drops a commit for an unknown digest.
        let has_voted = |view| {
            drops(Message::Commit {
                view,
                sequence: 1,
                digest: Digest([1; 32]),
            })
        };
        let is_wanted = match *frame.message() {
            Message::Commit { .. } if !self.has_commits => false,
            Message::Prepare { view: 1.., .. } if !self.has_late_prepares => false,
            Message::Commit { view, .. } | Message::Prepare { view, .. } => {
                self.has_early_votes || has_voted(view)
            }
            Message::PrePrepare { view, .. } => self.has_early_votes || !has_voted(view),
            // The order of a new view's parts does not matter, so deliver the Byzantine member's
            // first, and the others by signer.
            Message::NewView(change)
                if self.leads(change.view) && change.vote.signer != self.liar =>
            {
                let has = |signer| {
                    drops(Message::NewView(ViewChange {
                        vote: Vote {
                            signer,
                            ..change.vote
                        },
                        ..change
                    }))
                };
                (change.vote.signer..4).all(|it| it == self.liar || !has(it)) && has(self.liar)
            }
            _ => true,
        };
        is_wanted && replica.admit(&frame) == Ok(Admit::Verify)
    }
}

fn script(members: u8, liar: u8, view: View) -> Script {
    let group = Group::new(7, members).unwrap();
    Script {
        group,
        liar,
        view,
        has_commits: view == 0,
        has_early_votes: false,
        has_late_prepares: false,
    }
}

fn search(script: Script, bounds: Bounds<Wish>) -> Result<String, String> {
    let members = script.group.members();
    let mut order: Vec<u8> = (0..members).collect();
    order.swap(0, usize::from(script.liar));
    let config = Config::new(script.group, 0);
    let plan = Plan {
        config,
        order,
        liars: 1,
        character: 0,
        records_max: None,
        script: Some(script),
    };
    let wishes = |me| {
        vec![
            Wish::Suspect;
            if me == script.liar {
                0
            } else {
                script.view as usize
            }
        ]
    };
    let bounds = Bounds {
        wishes: (0..members).map(wishes).collect(),
        timers: Timers::Never,
        ..bounds
    };
    let world = ("world", (usize::from(members), plan), bounds);
    run::<Member, Laws>(&Word::Search { world: None }, &[world])
}

fn is_sound(script: Script, bounds: Bounds<Wish>) {
    let report = search(script, bounds).unwrap_or_else(|found| panic!("{found}"));
    println!("{report}");
    assert!(report.contains(": all "), "{report}");
}

fn swift() -> Bounds<Wish> {
    Bounds {
        driver: Driver::Swift,
        ..Bounds::default()
    }
}

#[slow]
#[test]
fn a_primary_that_proposes_two_requests_splits_nobody() {
    is_sound(script(4, 0, 0), swift());
}

#[slow]
#[test]
fn a_crash_at_any_moment_does_not_help_a_lying_primary() {
    is_sound(
        Script {
            has_commits: false,
            ..script(4, 0, 0)
        },
        Bounds {
            crashes: 1,
            ..Bounds::default()
        },
    );
}

#[slow]
#[test]
fn an_honest_primary_keeps_what_a_lying_one_may_have_committed() {
    is_sound(script(4, 0, 1), swift());
}

#[slow]
#[test]
fn a_lying_primary_cannot_drop_what_an_honest_one_may_have_committed() {
    is_sound(script(4, 1, 1), swift());
}

#[test]
#[ignore = "a long search"]
fn votes_that_come_before_their_proposal_split_nobody() {
    is_sound(
        Script {
            has_early_votes: true,
            ..script(4, 0, 0)
        },
        swift(),
    );
}

#[test]
#[ignore = "a long search"]
fn the_next_view_prepares_only_what_the_first_may_have_committed() {
    is_sound(
        Script {
            has_late_prepares: true,
            ..script(4, 0, 1)
        },
        swift(),
    );
}

#[test]
fn the_search_finds_that_three_members_tolerate_no_liar() {
    let found = search(
        script(3, 0, 0),
        Bounds {
            only: Some("one-order"),
            ..swift()
        },
    );
    assert!(found.unwrap_err().contains("FAILED world: one-order"));
}

#[test]
fn the_search_finds_that_a_lost_disk_makes_a_second_liar() {
    let bounds = Bounds {
        crashes: 1,
        fault: Fault::Forgets,
        only: Some("committed-stays"),
        ..swift()
    };
    let found = search(
        Script {
            has_commits: false,
            ..script(4, 0, 0)
        },
        bounds,
    );
    assert!(found.unwrap_err().contains("FAILED world: committed-stays"));
}
