//! The order in which blocked pops of lists and sorted sets are served.
//!
//! Each key has a FIFO queue of clients. The first proposes its pop when the key has more items
//! than the pops in flight will take, and then wakes the next. Many pops can thus be in flight, in
//! queue order, and a push wakes one client however many wait. A client whose item went to a
//! non-blocking pop returns to its old position.

use core::cell::{Cell, RefCell};
use core::task::Waker;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use resp::decode::{Args, OwnedArgs};

use crate::replicate::admit::Admission;
use crate::replicate::replica::{Replica, Taken};
use crate::state::answer::{Inquiry, Reply, Script};
use crate::state::command::{self, Command, Write};
use crate::state::types::TypedChange;

/// The kind of the pops, and their key. A client that waits for a list holds up none that waits
/// for a sorted set.
type Name = (u8, Rc<[u8]>);

/// The lines of one node.
#[derive(Debug, Default)]
pub(super) struct Lines {
    by_name: RefCell<HashMap<Name, Rc<Line>>>,
    arrivals: Cell<u64>,
}

#[derive(Debug, Default)]
struct Line {
    name: Name,
    /// The clients without a pop in flight, by arrival.
    waiting: RefCell<BTreeMap<u64, Waker>>,
    /// How many items the pops in flight will take.
    claimed: Cell<u64>,
}

impl Line {
    fn is_first(&self, arrival: u64) -> bool {
        self.waiting.borrow().keys().next() == Some(&arrival)
    }

    fn wake_first(&self) {
        if let Some(waker) = self.waiting.borrow().values().next() {
            waker.wake_by_ref();
        }
    }
}

/// One client's blocking pop.
#[derive(Debug)]
pub(super) struct Pop {
    args: OwnedArgs,
    all: Rc<Lines>,
    /// Those of its keys, in the client's order.
    lines: Vec<Rc<Line>>,
    arrival: u64,
    count: u32,
    /// The line in which its pop in flight has claimed items.
    claim: Option<Rc<Line>>,
    /// From then on a key of another type is no error, as in Redis.
    pub(super) has_waited: bool,
}

impl Pop {
    pub(super) fn new(
        args: Args<'_>,
        key: &[u8],
        change: &TypedChange<'_>,
        all: &Rc<Lines>,
    ) -> Self {
        let (others, count) = change.demand().unwrap_or(((&[][..]).into(), 1));
        let mut by_name = all.by_name.borrow_mut();
        let lines = [key].into_iter().chain(others.iter()).map(|key| {
            let new = |name: &Name| {
                Rc::new(Line {
                    name: name.clone(),
                    ..Line::default()
                })
            };
            Rc::clone(
                by_name
                    .entry((change.kind(), key.into()))
                    .or_insert_with_key(new),
            )
        });
        Self {
            args: args.to_owned(),
            all: Rc::clone(all),
            lines: lines.collect(),
            arrival: all.arrivals.replace(all.arrivals.get() + 1),
            count: count.try_into().unwrap_or(u32::MAX),
            claim: None,
            has_waited: false,
        }
    }

    /// The keys that it takes from.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.lines.iter().map(|line| &*line.name.1)
    }

    /// Takes its place, at first or after a pop that found nothing.
    pub(super) fn line_up(&mut self, waker: &Waker) {
        for line in &self.lines {
            line.waiting
                .borrow_mut()
                .insert(self.arrival, waker.clone());
        }
        self.release();
    }

    /// Whether it has to watch its keys. The others are woken when they become first.
    pub(super) fn is_first_anywhere(&self) -> bool {
        self.lines.iter().any(|line| line.is_first(self.arrival))
    }

    /// Whether a key has items, be they for this client or for those before it.
    pub(super) fn has_supply(&self, engine: &dyn Replica) -> bool {
        self.supplies(engine).any(|(_, supply)| supply > 0)
    }

    /// Whether it is this client's turn to get an item or an error.
    pub(super) fn is_due(&self, engine: &dyn Replica) -> bool {
        self.source(engine).is_some()
    }

    /// Proposes the pop if it is due. Otherwise an empty read proves that the map is up to date,
    /// so that a timeout is a linearizable answer, and an idle worker adds nothing to the log.
    pub(super) fn ask(&mut self, admission: Admission<'_>) -> Taken {
        let source = self.source(admission.engine).cloned();
        let is_due = source.is_some() || !admission.engine.leads();
        let Some((mut key, mut change)) = self.change().filter(|_| is_due) else {
            return admission.read(Inquiry::Each(Script::default()), self.keys().next());
        };
        // A key that got another type during the wait must not fail the pop.
        if let Some(line) = &source
            && self.has_waited
            && self
                .supplies(admission.engine)
                .any(|(_, supply)| supply == 0)
        {
            key = &line.name.1;
            change.drop_other_sources();
        }
        let taken = admission.write(&Write::Typed(key, change), Reply::default());
        if let (Taken::Yes, Some(line)) = (taken, source) {
            line.claimed
                .update(|claimed| claimed + u64::from(self.count));
            self.claim = Some(line);
            self.step_out();
        }
        taken
    }

    /// The request was understood before; only its words were kept.
    fn change(&self) -> Option<(&[u8], TypedChange<'_>)> {
        match command::parse(self.args.args()) {
            Ok(Command::Write(Write::Blocking(key, change, _))) => Some((key, change)),
            _ => None,
        }
    }

    /// The lines whose keys exist, and their items: 0 for a key of another type.
    fn supplies(&self, engine: &dyn Replica) -> impl Iterator<Item = (&Rc<Line>, u64)> {
        let (store, now, change) = (engine.store(), engine.time().time, self.change());
        self.lines.iter().filter_map(move |line| {
            let supply = change?.1.supply(store.held(&line.name.1, now)?);
            Some((line, supply as u64))
        })
    }

    /// The line of the key that decides its reply, unless another client is first there.
    fn source(&self, engine: &dyn Replica) -> Option<&Rc<Line>> {
        let (line, supply) = self.supplies(engine).find(|(line, supply)| match supply {
            0 => !self.has_waited,
            _ => *supply > line.claimed.get(),
        })?;
        (supply == 0 || line.is_first(self.arrival)).then_some(line)
    }

    fn step_out(&self) {
        for line in &self.lines {
            let was_first = line.is_first(self.arrival);
            line.waiting.borrow_mut().remove(&self.arrival);
            if was_first {
                line.wake_first();
            }
        }
    }

    fn release(&mut self) {
        if let Some(line) = self.claim.take() {
            line.claimed
                .update(|claimed| claimed - u64::from(self.count));
            line.wake_first();
        }
    }
}

impl Drop for Pop {
    fn drop(&mut self) {
        self.step_out();
        self.release();
        for line in self.lines.drain(..) {
            // The other reference is that of the table.
            if Rc::strong_count(&line) == 2 {
                self.all.by_name.borrow_mut().remove(&line.name);
            }
        }
    }
}
