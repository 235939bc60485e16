//! A small id service that declares a response to every hazard, and planted bugs that refute them.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};

use proof_kit::clocks::{Latest, Reading};
use proof_kit::*;
use serde::{Deserialize, Serialize};

const SOUND: u8 = 0;
const CLAIMS_TO_SURVIVE: u8 = 1;
const BLAMES_THE_CALLER: u8 = 2;
const CLAIMS_TO_STOP: u8 = 3;
const NEVER_FAILS_OVER: u8 = 4;
const SKIPS_CHECKSUMS: u8 = 5;
const IGNORES_CLUSTER_ID: u8 = 6;
const KEEPS_HIGHEST_TIME: u8 = 7;
const SERVES_LOWEST_CLIENT: u8 = 8;
/// Not a bug: the gateway asks both servers, and takes the first answer.
const ASKS_BOTH: u8 = 9;
const AWAITS_THE_SLOWEST: u8 = 10;
const DROPS_LATE_ANSWERS: u8 = 11;
/// Not a bug: the gateway awaits both servers, which lead once a slow member has been chosen.
const LEADS_LATE: u8 = 12;

thread_local! {
    /// The planted bug. As a const parameter, it would compile the whole kit once for each bug.
    static BUG: Cell<u8> = const { Cell::new(SOUND) };
}

/// Nodes 0 and 1 hand out even and odd ids. This node asks them on behalf of the clients.
const GATEWAY: usize = 2;
const CLIENTS: usize = 24;

#[derive(Serialize, Deserialize, Debug)]
enum Message {
    Want {
        cluster: u8,
        client: u8,
        attempt: u32,
    },
    Id {
        cluster: u8,
        client: u8,
        id: u32,
        attempt: u32,
    },
}

#[derive(Clone)]
struct Ids {
    me: usize,
    cluster: u8,
    is_damaged: bool,
    /// Clients in order of arrival.
    waiting: VecDeque<u8>,
    /// A server's ids so far, and the client whose id is being stored.
    count: u32,
    storing: Option<u8>,
    /// The gateway's server, and when it tries the other one.
    server: usize,
    retry: Instant,
    /// For each client, a bit for each server that has answered it.
    answered_by: [u8; CLIENTS],
    /// The number of retries so far, which requests carry and answers echo.
    attempt: u32,
    time: Latest,
}

impl Ids {
    fn enqueue(&mut self, client: u8) -> bool {
        let is_new = !self.waiting.contains(&client);
        self.waiting.extend(is_new.then_some(client));
        is_new
    }

    fn ask(&self, client: u8, out: &mut Out<(u8, u32)>) {
        let (cluster, attempt) = (self.cluster, self.attempt);
        let want = Message::Want {
            cluster,
            client,
            attempt,
        };
        out.say(self.server, &want);
        if [ASKS_BOTH, AWAITS_THE_SLOWEST, LEADS_LATE].contains(&BUG.get()) {
            out.say(self.server ^ 1, &want);
        }
    }

    fn receive(&mut self, message: Message, out: &mut Out<(u8, u32)>) {
        let (Message::Want { cluster, .. } | Message::Id { cluster, .. }) = message;
        match message {
            _ if cluster != self.cluster && BUG.get() != IGNORES_CLUSTER_ID => {}
            Message::Want {
                client, attempt, ..
            } => {
                self.attempt = attempt;
                self.enqueue(client);
            }
            Message::Id { attempt, .. }
                if attempt != self.attempt && BUG.get() == DROPS_LATE_ANSWERS => {}
            Message::Id { client, id, .. } => {
                let servers = &mut self.answered_by[usize::from(client)];
                *servers |= 1 << (id % 2);
                if [AWAITS_THE_SLOWEST, LEADS_LATE].contains(&BUG.get()) && *servers != 0b11 {
                    return;
                }
                if !self.waiting.contains(&client) && BUG.get() >= ASKS_BOTH {
                    return;
                }
                self.waiting.retain(|waiting| *waiting != client);
                out.tell((client, id));
            }
        }
    }
}

impl Process for Ids {
    type Plan = u8; // the cluster id
    type Wish = u8; // a client
    type Fact = (u8, u32); // a client and its id

    fn plan(_: &mut Random) -> (usize, u8) {
        (3, 1)
    }

    fn foreign_plan(cluster: &u8) -> u8 {
        cluster + 1
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            _ if BUG.get() == CLAIMS_TO_SURVIVE => Response::Survives,
            _ if BUG.get() == CLAIMS_TO_STOP => Response::Stops,
            _ if BUG.get() == BLAMES_THE_CALLER => Response::CallersDuty("Avoid it."),
            Hazard::WipedDisk | Hazard::RolledBackDisk => Response::CallersDuty("Keep the disk."),
            Hazard::DuplicateId => Response::CallersDuty("Run one process per id."),
            Hazard::DamagedRecord => Response::Stops,
            _ => Response::Survives,
        })
    }

    fn is_exposed(_: &u8, hazard: Hazard, node: usize) -> bool {
        hazard != Hazard::SlowMember || node != GATEWAY
    }

    fn is_leader(&self) -> bool {
        // The 20th retry comes after 40 timeouts, while the throughput is measured.
        BUG.get() == LEADS_LATE && self.attempt >= 20
    }

    fn has_halted(&self) -> bool {
        self.is_damaged
    }

    fn start(seat: Seat<'_, u8>) -> Self {
        Ids {
            me: seat.me,
            cluster: *seat.plan,
            is_damaged: seat.disk.damaged(0).is_some() && BUG.get() != SKIPS_CHECKSUMS,
            waiting: VecDeque::new(),
            count: seat.disk.last(0).unwrap_or(0),
            storing: None,
            server: 0,
            retry: seat.now,
            answered_by: [0; CLIENTS],
            attempt: 0,
            time: Latest::new(seat.now),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, u8>, out: &mut Out<(u8, u32)>) {
        if matches!(self.time.observe(now), Reading::Corrected { .. })
            && BUG.get() != KEEPS_HIGHEST_TIME
        {
            self.retry = now;
        }
        match input {
            Input::Wish(client) if self.enqueue(*client) => {
                self.answered_by[usize::from(*client)] = 0;
                self.ask(*client, out);
            }
            Input::Packet(_, packet) => read(packet)
                .into_iter()
                .for_each(|it| self.receive(it, out)),
            Input::Time if self.me == GATEWAY && now >= self.retry => {
                self.retry = now.saturating_add(Duration::from_millis(200));
                self.attempt += 1;
                self.server ^= usize::from(BUG.get() != NEVER_FAILS_OVER);
                self.waiting
                    .iter()
                    .for_each(|client| self.ask(*client, out));
            }
            Input::Written(_, is_stored) => {
                if let Some(client) = self.storing.take().filter(|_| is_stored) {
                    let (cluster, id) = (self.cluster, 2 * self.count + self.me as u32);
                    out.say(
                        GATEWAY,
                        &Message::Id {
                            cluster,
                            client,
                            id,
                            attempt: self.attempt,
                        },
                    );
                }
            }
            _ => {}
        }
        if self.me != GATEWAY && self.storing.is_none() && !self.waiting.is_empty() {
            if BUG.get() == SERVES_LOWEST_CLIENT {
                self.waiting.make_contiguous().sort_unstable();
            }
            self.storing = self.waiting.pop_front();
            self.count += 1;
            out.store(0, &self.count);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let retry = (self.me == GATEWAY).then_some(self.retry);
        self.time.poll_timeout().or(retry)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.waiting, self.count, self.storing, self.server));
        print.value(&(self.answered_by, self.attempt));
        print.time(self.retry);
    }

    fn words(packet: &[u8]) -> String {
        words::<Message>(packet)
    }
}

#[derive(Clone, Default)]
struct Unique {
    owners: BTreeMap<u32, u8>,
    answered: [u64; CLIENTS],
}

impl Judge<Ids> for Unique {
    fn laws() -> Vec<Law> {
        vec![law("unique", "An id has one owner", Fault::Forgets)]
    }

    fn look(&mut self, _: &Group<'_, Ids>, event: &Event<'_, Ids>, court: &mut Court) {
        if let Event::Told(_, (client, id)) = event {
            self.answered[usize::from(*client)] += 1;
            let owner = *self.owners.entry(*id).or_insert(*client);
            let what = || format!("clients {owner} and {client} have id {id}");
            court.must("unique", owner == *client, what);
        }
    }

    fn wish(&self, group: &Group<'_, Ids>, chance: &mut Random) -> Option<(usize, u8)> {
        let is_overload = matches!(group.struck(), Some((Hazard::Overload, _)));
        let clients = if is_overload { CLIENTS } else { 3 };
        (!group.is_calm()).then(|| (GATEWAY, chance.index(clients) as u8))
    }

    fn answered(&self, _: &Group<'_, Ids>) -> Vec<u64> {
        self.answered.to_vec()
    }

    fn is_well(&self, group: &Group<'_, Ids>) -> bool {
        let gateway = group.member(GATEWAY).filter(|_| !group.is_faulty(GATEWAY));
        gateway.is_none_or(|gateway| gateway.waiting.is_empty())
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.owners);
    }
}

#[slow]
#[test]
fn true_declarations_pass_and_become_rows_of_a_table() {
    restarts::check::<Ids, Unique>(&Seeds::first(200)).unwrap_or_else(|it| panic!("{it}"));
    let verdicts = hazard::check::<Ids, Unique>(100).unwrap_or_else(|it| panic!("{it}"));
    let rows = [
        "| ids | caller's duty | caller's duty | survives | stops | caller's duty | survives | survives | survives |",
        "| ids | wiped-disk | Keep the disk. |",
        "| ids | rolled-back-disk | Keep the disk. |",
        "| ids | duplicate-id | Run one process per id. |",
    ];
    assert_eq!(hazard::rows("ids", &verdicts), rows);
}

fn refutation(bug: u8, hazard: Hazard) -> String {
    BUG.set(bug);
    hazard::check_one::<Ids, Unique>(hazard, &Seeds::first(300)).unwrap_err()
}

/// The report is a trace with the hazard's event, which replays and can be drawn.
fn assert_refuted(bug: u8, hazard: Hazard, invariant: &str, event: &str) {
    let report = refutation(bug, hazard);
    assert!(report.contains(event), "{report}");
    let trace: Story<u8> = report.parse().unwrap();
    assert_eq!(trace.to_string().parse(), Ok(trace.clone()));
    let group = trace.group::<Ids>();
    let breach = trace.play::<Ids, Unique>(group).unwrap();
    assert_eq!(breach.map(|it| it.law), Some(invariant), "{report}");
    let picture = trace.draw::<Ids, Unique>("", group).unwrap().text();
    assert!(picture.contains(invariant), "{picture}");
}

#[test]
fn lost_storage_and_a_duplicate_id_refute_a_claim_to_survive() {
    assert_refuted(CLAIMS_TO_SURVIVE, Hazard::WipedDisk, "unique", "wipe ");
    assert_refuted(
        CLAIMS_TO_SURVIVE,
        Hazard::RolledBackDisk,
        "unique",
        "restore ",
    );
    assert_refuted(
        CLAIMS_TO_SURVIVE,
        Hazard::DuplicateId,
        "unique",
        "duplicate ",
    );
}

#[slow]
#[test]
fn waiting_for_a_hung_disk_is_found() {
    assert_refuted(NEVER_FAILS_OVER, Hazard::HungDisk, "ends", "hang 0");
}

#[test]
fn trusting_a_damaged_record_is_found() {
    assert_refuted(SKIPS_CHECKSUMS, Hazard::DamagedRecord, "unique", "damage ");
}

#[test]
fn accepting_a_foreign_packet_is_found() {
    assert_refuted(
        IGNORES_CLUSTER_ID,
        Hazard::ForeignCluster,
        "unique",
        "foreign ",
    );
}

#[slow]
#[test]
fn a_timer_left_in_the_wrong_future_is_found() {
    assert_refuted(
        KEEPS_HIGHEST_TIME,
        Hazard::ClockJump,
        "ends",
        "clock-jump 2",
    );
}

#[test]
fn a_starved_client_is_found() {
    let report = refutation(SERVES_LOWEST_CLIENT, Hazard::Overload);
    assert!(report.contains("fair: client"), "{report}");
}

#[test]
fn waiting_for_a_slow_member_is_found() {
    let report = refutation(AWAITS_THE_SLOWEST, Hazard::SlowMember);
    assert!(report.contains("throughput: "), "{report}");
}

#[test]
fn a_member_that_is_about_to_lead_is_not_judged_as_a_slow_follower() {
    BUG.set(LEADS_LATE);
    let verdict = hazard::check_one::<Ids, Unique>(Hazard::SlowMember, &Seeds::first(300));
    assert_eq!(verdict.unwrap_or_else(|it| panic!("{it}")).struck, 0);
}

#[slow]
#[test]
fn a_timeout_that_never_backs_off_is_found() {
    assert_refuted(DROPS_LATE_ANSWERS, Hazard::Slowdown, "ends", "slowdown 0");
}

#[slow]
#[test]
fn a_service_without_those_bugs_survives_both_hazards_of_speed() {
    BUG.set(ASKS_BOTH);
    for hazard in [Hazard::SlowMember, Hazard::Slowdown] {
        let verdict = hazard::check_one::<Ids, Unique>(hazard, &Seeds::first(100));
        assert_eq!(
            verdict.unwrap_or_else(|it| panic!("{it}")).summary(),
            "survives"
        );
    }
}

#[slow]
#[test]
fn a_declaration_must_be_as_strong_as_the_protocol_and_no_stronger() {
    assert_refuted(CLAIMS_TO_SURVIVE, Hazard::DamagedRecord, "ends", "halted");
    let report = refutation(CLAIMS_TO_STOP, Hazard::ClockJump);
    assert!(report.contains("no node halted"), "{report}");
    let report = refutation(BLAMES_THE_CALLER, Hazard::Overload);
    assert!(report.contains("violated no invariant"), "{report}");
    let report = hazard::check::<crate::lock::Lock, crate::lock::Laws>(1).unwrap_err();
    assert!(report.contains("declares nothing"), "{report}");
}
