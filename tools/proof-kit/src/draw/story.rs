//! Turns a trace (a [`Story`]) into a diagram, with a row for each event that has an effect.
//!
//! The trace is replayed in a simulated cluster (a [`World`]), with a row for every event. An extra
//! checker, `Recorder`, collects the packets that nodes send and the *facts* that they report. The
//! rows that neither have an effect nor lead to one are then removed.

use core::mem::{replace, take};
use std::collections::BTreeSet;

use super::{Cause, Diagram, PENS, Rank, Row, Sign, State};
use crate::decision::Decision;
use crate::disk::Fate;
use crate::fingerprint::Print;
use crate::group::{Event, Group};
use crate::injection::Injection;
use crate::law::{Court, Judge, Law};
use crate::packets::kind;
use crate::panics;
use crate::process::Process;
use crate::story::Story;
use crate::world::World;

/// The maximum length of a label or a note, in characters. Long ones are wrapped.
const LABEL_CHARS_MAX: usize = 70;

impl<W: Clone> Story<W> {
    /// Replays the trace and draws it. `group` is the number of nodes and the cluster's
    /// configuration. Events without effect are omitted, as are packets that are still in flight at
    /// the end.
    pub fn draw<P: Process<Wish = W>, J: Judge<P>>(
        &self,
        title: &str,
        group: (usize, P::Plan),
    ) -> Result<Diagram, String> {
        // A first run finds the violation, which may come only after the last line of the trace.
        let breach = self.play::<P, J>(group.clone())?;
        let mut replay = Replay::new(title, self.begin::<P, (J, Recorder)>(group)?);
        for (at, decision) in &self.lines {
            replay.world.advance_to(*at);
            if replay.world.court.breach.is_some() || !replay.perform(decision) {
                break;
            }
        }

        // If the violation comes only after the last line, a note stands for the rest of the run.
        let is_in_recovery = replay.world.is_calm && replay.world.court.breach.is_none();
        if is_in_recovery && breach.is_some() {
            let words = "the run continues without faults, and then:";
            replay.step(0, Cause::World(words.into()), true);
        }

        let mut diagram = replay.diagram;
        let lanes = diagram.prune(replay.has_effect, &replay.lost);
        diagram.explain_all();
        if let Some(breach) = breach {
            // The violation is shown with the final state of the nodes that lead.
            let leads = replay.states.iter().map(|state| state.rank == Rank::Leads);
            let lanes = lanes.into_iter().zip(leads);
            let leaders: Vec<usize> = lanes
                .filter_map(|(lane, leads)| leads.then_some(lane))
                .collect();
            diagram.end(breach.law, &breach.what, &leaders);
        }
        Ok(diagram)
    }
}

/// A checker that only records facts and sent packets.
#[derive(Clone, Default)]
struct Recorder {
    facts: Vec<String>,
    /// Sender, receiver and description.
    sent: Vec<(usize, usize, String)>,
}

impl<P: Process> Judge<P> for Recorder {
    fn laws() -> Vec<Law> {
        Vec::new()
    }

    fn look(&mut self, _: &Group<'_, P>, event: &Event<'_, P>, _: &mut Court) {
        match event {
            Event::Told(_, fact) => self.facts.push(short(&format!("{fact:?}"))),
            Event::Sent(from, to, packet) => self.sent.push((*from, *to, short(&P::words(packet)))),
            _ => {}
        }
    }

    fn print(&self, _: &mut Print<'_>) {}
}

/// A simulated cluster, and the diagram of its events so far.
struct Replay<P: Process, J> {
    world: World<P, (J, Recorder)>,
    diagram: Diagram,
    /// For each row, whether it has a visible effect of its own.
    has_effect: Vec<bool>,
    /// Lost messages that should be drawn.
    lost: BTreeSet<usize>,
    /// The diagram's message for each packet slot of the network.
    message_of_slot: Vec<usize>,
    /// The kinds of packet seen so far. The index of a kind selects its pen.
    kinds: Vec<String>,
    /// The state that was last shown for each node.
    states: Vec<State>,
    /// The drift of each node's clock, in ppm.
    rates: Vec<i64>,
    /// The number of writes that completed in the latest disk row.
    writes: usize,
}

impl<P: Process, J: Judge<P>> Replay<P, J> {
    fn new(title: &str, mut world: World<P, (J, Recorder)>) -> Self {
        let members = world.hosts.len();
        let names: Vec<String> = (0..members).map(|me| me.to_string()).collect();
        let sent = take(&mut world.judge.1).sent;
        let mut replay = Replay {
            world,
            diagram: Diagram::new(title, names.iter().map(String::as_str)),
            has_effect: Vec::new(),
            lost: BTreeSet::new(),
            message_of_slot: Vec::new(),
            kinds: Vec::new(),
            states: vec![State::default(); members],
            rates: vec![0; members],
            writes: 0,
        };

        // Each node gets a first row, from which the packets that it sent at startup leave.
        for me in 0..members {
            replay.step(me, Cause::Other(String::new()), false);
            let own = sent.iter().filter(|(from, ..)| *from == me);
            replay.send(own.cloned().collect());
            replay.states[me] = replay.state(me).unwrap_or_default();
            replay.diagram.begin(me, replay.states[me].clone());
        }
        replay
    }

    /// Adds a row for node `me` at the current time. `has_effect` says whether the event has a
    /// visible effect of its own.
    fn step(&mut self, me: usize, cause: Cause, has_effect: bool) {
        let now = self.world.now.as_micros();
        self.diagram.step(me, now, cause);
        self.has_effect.push(has_effect);
    }

    /// Records a completed write. Consecutive writes at a node share a row, unless that row has
    /// other text.
    fn end_write(&mut self, me: usize, has_effect: bool) {
        let note = |writes: usize| (writes > 1).then(|| format!("({writes} writes)"));
        let row = self.diagram.rows.last_mut().filter(|row| {
            let is_bare = row.state.is_none() && row.notes == note(self.writes).as_slice();
            row.lane == me && row.cause == Cause::Disk && is_bare
        });
        let (Some(row), Some(row_has_effect)) = (row, self.has_effect.last_mut()) else {
            self.writes = 1;
            return self.step(me, Cause::Disk, has_effect);
        };
        self.writes += 1;
        row.micros = self.world.now.as_micros();
        row.notes = note(self.writes).into_iter().collect();
        *row_has_effect |= has_effect;
    }

    /// Records the packets of the latest event. Those sent into a cut link are lost, and the others
    /// have a slot in the network.
    fn send(&mut self, sent: Vec<(usize, usize, String)>) {
        for (from, to, words) in sent.into_iter().filter(|sent| sent.1 < self.states.len()) {
            let kind = kind(&words);
            let pen = self.kinds.iter().position(|known| known == kind);
            let pen = pen.unwrap_or_else(|| {
                self.kinds.push(kind.into());
                self.kinds.len() - 1
            });

            let message = self.diagram.send(to, PENS[pen % PENS.len()], &words);
            if self.world.cut[from].contains(to) {
                self.lost.insert(message);
            } else {
                // `fresh` lists the slots of the new packets in the order in which they were sent.
                let slot = self.world.packets.fresh.remove(0) as usize;
                self.message_of_slot
                    .resize(self.message_of_slot.len().max(slot + 1), 0);
                self.message_of_slot[slot] = message;
            }
        }
    }

    /// The state that a node shows now, or `None` if it is down.
    fn state(&self, me: usize) -> Option<State> {
        let group = self.world.group();
        let (_, member, now) = group.members().find(|(other, ..)| *other == me)?;
        Some(member.show(now).unwrap_or_default())
    }

    /// A hash of a host's state, which tells whether an event changed anything.
    fn fingerprint(&self, me: usize) -> u64 {
        let host = &self.world.hosts[me];
        let mut print = Print::new(host.clock.reading(self.world.now), &[]);
        host.print(&mut print);
        print.end()
    }

    /// Performs an event and records its effects. Returns false after a panic.
    fn perform(&mut self, decision: &Decision<P::Wish>) -> bool {
        let Some((me, cause)) = self.cause(decision) else {
            return true;
        };

        self.world.packets.fresh.clear();
        let fingerprint_before = self.fingerprint(me);
        let writes_before = self.world.hosts[me].writing.len();
        let Ok(was_performed) = panics::catch(|| self.world.perform(decision.clone())) else {
            self.step(me, cause, true);
            self.diagram.note("PANIC");
            return false;
        };
        if let Cause::Receives(message) = cause
            && (!was_performed || matches!(decision, Decision::Lose(_)))
        {
            // A node that is down receives nothing.
            self.lost.insert(message);
            return true;
        }

        // A routine event is shown only if the node reports a fact or changes its state. Faults and
        // requests are shown whenever they take place.
        let is_routine = match &cause {
            Cause::Receives(_) | Cause::Timeout | Cause::Disk => true,
            cause => *cause == Cause::Other(String::new()),
        };
        let is_restart = cause == Cause::Restart;
        let Recorder { facts, sent } = take(&mut self.world.judge.1);
        let has_effect =
            !is_routine || !facts.is_empty() || fingerprint_before != self.fingerprint(me);
        if cause == Cause::Disk && was_performed {
            self.end_write(me, has_effect);
        } else {
            self.step(me, cause, was_performed && has_effect);
        }

        if self.world.hosts[me].writing.len() > writes_before {
            self.diagram.note("writes");
        }
        for fact in facts {
            if fact.contains(char::is_alphabetic) {
                self.diagram.note(&fact);
            } else {
                // A bare number would not be understood, so it gets a verb.
                self.diagram.note(&format!("reports {fact}"));
            }
        }
        self.send(sent);
        self.record_states(me, is_restart);
        true
    }

    /// Records state changes: at the node of the latest event, and at others as time passes.
    fn record_states(&mut self, me: usize, is_restart: bool) {
        let others = (0..self.states.len()).filter(|other| *other != me);
        for lane in core::iter::once(me).chain(others) {
            let Some(state) = self.state(lane) else {
                continue;
            };
            if state == self.states[lane] && !(is_restart && lane == me) {
                continue;
            }
            if lane != me {
                self.step(lane, Cause::Other(String::new()), true);
            }
            self.diagram.state(state.clone());
            self.states[lane] = state;
            // A row that changes the shown state is always kept.
            self.has_effect.pop();
            self.has_effect.push(true);
        }
    }

    /// The node at which an event happens, and how it is drawn. Returns `None` for an event that is
    /// skipped, such as one that names an unknown packet or node.
    fn cause(&mut self, decision: &Decision<P::Wish>) -> Option<(usize, Cause)> {
        let other = |words: &str| Cause::Other(words.into());
        if let Some((me, injection)) = decision.injection() {
            let cause = match &injection {
                Injection::StartLate => Cause::Restart,
                Injection::Foreign(_, packet) => {
                    other(&format!("foreign {}", short(&P::words(packet))))
                }
                Injection::ClockJump(seconds) => other(&format!("clock reads +{seconds} s")),
                injection => other(kind(&injection.line(me))),
            };
            return (me < self.states.len()).then_some((me, cause));
        }
        let (me, cause) = match decision {
            Decision::Deliver(which, _) | Decision::Lose(which) => {
                let message = self.message_of_slot[self.world.find(which)? as usize];
                (self.diagram.messages[message].to, Cause::Receives(message))
            }
            Decision::Wake(me) => (*me, Cause::Timeout),
            Decision::Idle(me) | Decision::Serve(me) | Decision::ServeOnce(me, _) => {
                (*me, other(""))
            }
            Decision::Written(me, _, Fate::Stored) => (*me, Cause::Disk),
            Decision::Written(me, _, Fate::Failed) => (*me, other("the write fails")),
            Decision::Written(me, _, Fate::FailedYetStored) => {
                (*me, other("stored, yet said to fail"))
            }
            Decision::Crash(me, kept) => {
                let lost = self.world.hosts.get(*me)?.writing.len();
                let left = match lost.saturating_sub(*kept) {
                    0 => String::new(),
                    1 => "a write is lost".into(),
                    lost => format!("{lost} writes are lost"),
                };
                (*me, Cause::Crash(left))
            }
            Decision::Start(me) => (*me, Cause::Restart),
            Decision::Ask(me, wish) => (*me, Cause::Asked(short(&format!("{wish:?}")))),
            Decision::Lie(from, to, packet) => {
                let words = short(&P::words(packet));
                (*to, other(&format!("{words}, never sent by {from}")))
            }
            Decision::Cut(..) | Decision::Mend(..) => (0, Cause::World(decision.to_string())),
            Decision::Rate(me, rate) => {
                let before = replace(self.rates.get_mut(*me)?, *rate);
                let percent = *rate as f64 / 1e4;
                (before != *rate).then_some((*me, other(&format!("clock {percent:+} %"))))?
            }
            Decision::Calm => (0, Cause::World("recovery phase: no more faults".into())),
        };
        (me < self.states.len()).then_some((me, cause))
    }
}

impl Diagram {
    /// Keeps the rows that have an effect, the rows that caused them, the packets between them and
    /// their lanes. Returns each lane's new index.
    fn prune(&mut self, mut has_effect: Vec<bool>, lost: &BTreeSet<usize>) -> Vec<usize> {
        let mut kept = vec![false; self.messages.len()];
        // Go backwards, so that it is known whether an arrival is kept before its packet is looked
        // at. Messages are sorted by the row that sent them.
        for (index, row) in self.rows.iter().enumerate().rev() {
            // `own` is the range of the messages that this row sent.
            let first_sent_from =
                |index| self.messages.partition_point(|message| message.row < index);
            let own = first_sent_from(index)..first_sent_from(index + 1);
            for message in own.clone() {
                let mut arrivals = self.messages[message].arrivals.iter();
                kept[message] = lost.contains(&message) || arrivals.any(|row| has_effect[*row]);
                has_effect[index] |= kept[message];
            }
            // Keep the packets of a timeout that would otherwise show no effect.
            let is_bare = row.notes.is_empty() && row.state.is_none();
            let is_bare =
                row.cause == Cause::Timeout && is_bare && !kept[own.clone()].contains(&true);
            if has_effect[index] && is_bare {
                kept[own].fill(true);
            }
        }

        // Remove the other rows and messages, and update the indices that refer to the rest.
        let rows = renumber(&mut self.rows, &has_effect);
        let messages = renumber(&mut self.messages, &kept);
        for row in &mut self.rows {
            if let Cause::Receives(message) = &mut row.cause {
                *message = messages[*message];
            }
        }
        for message in &mut self.messages {
            message.row = rows[message.row];
            message.arrivals.retain(|row| has_effect[*row]);
            message
                .arrivals
                .iter_mut()
                .for_each(|row| *row = rows[*row]);
        }

        // Remove the unused lanes. A cluster-wide event keeps every lane.
        let is_world = |row: &Row| matches!(row.cause, Cause::World(_));
        let mut used =
            vec![self.rows.is_empty() || self.rows.iter().any(is_world); self.lanes.len()];
        self.rows.iter().for_each(|row| used[row.lane] = true);
        self.messages
            .iter()
            .for_each(|message| used[message.to] = true);
        let lanes = renumber(&mut self.lanes, &used);
        renumber(&mut self.initial_states, &used);
        self.rows
            .iter_mut()
            .for_each(|row| row.lane = lanes[row.lane]);
        self.messages
            .iter_mut()
            .for_each(|message| message.to = lanes[message.to]);
        lanes
    }

    /// Fills the legend with the signs that the diagram uses.
    fn explain_all(&mut self) {
        let arrows = self.messages.iter();
        let arrows =
            arrows.map(|message| (Sign::Arrow(message.pen), kind(&message.label).to_owned()));
        let mut signs: Vec<(Sign, String)> = arrows.collect();
        if self
            .messages
            .iter()
            .any(|message| message.arrivals.is_empty())
        {
            signs.push((Sign::Lost, "lost".into()));
        }
        for row in &self.rows {
            match (&row.cause, &row.state) {
                (Cause::Crash(_), _) => signs.push((Sign::Crash, "crash".into())),
                (Cause::Restart, _) => signs.push((Sign::Restart, "restart".into())),
                (_, Some(state)) if state.rank != Rank::Plain => {
                    let words = match state.round.0 {
                        "" => state.role.into(),
                        name => format!("{} (colour: {name})", state.role),
                    };
                    // Collapse the rounds, so that the legend does not repeat a role for each
                    // round.
                    let round = (state.round.0, state.round.1.min(1));
                    signs.push((
                        Sign::State(State {
                            round,
                            log: None,
                            ..state.clone()
                        }),
                        words,
                    ));
                }
                _ => {}
            }
        }
        signs
            .iter()
            .for_each(|(sign, words)| self.explain(sign.clone(), words));
    }
}

/// Removes the items that are not kept. Returns the new index for each old one, which is meaningful
/// only for the kept items.
fn renumber<T>(all: &mut Vec<T>, kept: &[bool]) -> Vec<usize> {
    let mut flags = kept.iter();
    all.retain(|_| flags.next() == Some(&true));
    let indices = kept.iter().scan(0, |count, kept| {
        *count += usize::from(*kept);
        Some(*count - usize::from(*kept))
    });
    indices.collect()
}

/// Shortens `Debug` output: drops field names, abbreviates long numbers and limits the length.
fn short(words: &str) -> String {
    let words = words.replace(" }", "").replace("{ ", "");
    let words = words.split(' ').filter(|word| !word.ends_with(':'));
    let words: Vec<&str> = words.collect();

    // Each part is a run of digits and the character after it. A number of more than six digits is
    // cut to its last three.
    let mut out = String::new();
    for part in words
        .join(" ")
        .split_inclusive(|ch: char| !ch.is_ascii_digit())
    {
        let digits = part.bytes().take_while(u8::is_ascii_digit).count();
        match digits {
            ..=6 => out += part,
            _ => out.extend(["…", &part[digits - 3..]]),
        }
    }
    if out.chars().count() > LABEL_CHARS_MAX {
        out = out.chars().take(LABEL_CHARS_MAX - 1).chain(['…']).collect();
    }
    out
}
