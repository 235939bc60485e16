//! Histories of node-io's journal beside a naive model, for its tests and its fuzz target.
//!
//! The model is the list of acknowledged batches. An operation that fails with an unknown outcome
//! adds a second list, and the next start must show exactly one of them. A [`World`] panics when the
//! journal shows anything else, reports damage that is not there, or fails without a fault.

mod damage;
mod step;
mod warnings;

use std::assert_matches;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use node_io::journal::{BLOCK_BYTES, Batch, Options, Position, Record, Recovery};
use node_io::testing::SimulatedDirectory;
use node_io::{Directory as _, Error, Journal};

pub use damage::Damage;
pub use step::{Shape, Step};
pub use warnings::warnings;

/// What a released program has left in the file `journal`.
const OLD_JOURNAL: &[u8] = b"records in an older format";

/// The streams and bytes of a batch.
type Records = Rc<Vec<(u32, Vec<u8>)>>;
/// All batches, or `None` before the journal is created.
type Contents = Option<Vec<Records>>;

/// How often each case was reached. Clones share the counts.
#[derive(Clone, Default, Debug)]
pub struct Counters(Rc<RefCell<BTreeMap<&'static str, u64>>>);

impl Counters {
    /// Counts a case.
    pub fn add(&self, case: &'static str) {
        *self.0.borrow_mut().entry(case).or_default() += 1;
    }

    /// Panics unless each of these cases was reached.
    #[track_caller]
    pub fn assert_reached(&self, cases: &[&str]) {
        let counts = self.0.borrow();
        println!("{counts:?}");
        for case in cases {
            assert!(counts.contains_key(case), "never reached: {case}");
        }
    }
}

/// How the journal was last stopped, if it was.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Left {
    Closed,
    Open,
    /// A start or a close was interrupted.
    Unknown,
}

/// A journal on a simulated disk, and what it must hold.
#[derive(Clone)]
pub struct World {
    /// The disk.
    pub directory: SimulatedDirectory,
    /// The cases that this world and its forks have reached.
    pub counters: Counters,
    options: Options,
    /// The batches that the first start migrates.
    migrated: Vec<Shape>,
    journal: Option<Journal<SimulatedDirectory>>,
    has_failed: bool,
    left: Left,
    acknowledged: Contents,
    positions: Vec<Position>,
    /// What interrupted operations may have left instead.
    possible: Vec<Contents>,
    /// The contents before each drop or replacement that no batch has followed.
    undone: Vec<Contents>,
    /// The batches that were appended since the last start, drop or close.
    exposed: usize,
    is_faulty: bool,
    is_limited: bool,
    records: u64,
}

/// Segments, spares and a reserve of a few blocks, so that a short history rolls and recycles.
pub fn small_options() -> Options {
    let mut options = Options::new();
    options.segment_bytes = 6 * BLOCK_BYTES;
    options.spare_bytes = 14 * BLOCK_BYTES;
    options.reserve_bytes = 3 * BLOCK_BYTES;
    options
}

/// Recovers a journal, and collects its batches. Empty batches are left out.
fn recover(
    journal: &mut Journal<SimulatedDirectory>,
) -> Result<(Recovery, Vec<Position>, Vec<Records>), Error> {
    let (mut positions, mut batches) = (Vec::new(), Vec::<Vec<_>>::new());
    let each = |position, record: Record<'_>| {
        if positions.last() != Some(&position) {
            assert!(positions.last() < Some(&position), "positions must grow");
            positions.push(position);
            batches.push(Vec::new());
        }
        batches[positions.len() - 1].push((record.stream, record.bytes.to_vec()));
    };
    let (found, lines) = warnings(|| journal.recover(each));
    let found = found?;
    let is_logged = |text: &str| lines.iter().any(|line| line.contains(text));
    let logged = ["incomplete last batch", "was not closed"].map(is_logged);
    let due = [Recovery::Torn, Recovery::Crashed].map(|case| found == case);
    assert_eq!(logged, due, "{found:?} with {lines:?}");
    Ok((found, positions, batches.into_iter().map(Rc::new).collect()))
}

fn is_same(shown: &[Records], model: &[Records]) -> bool {
    let visible = model.iter().filter(|batch| !batch.is_empty());
    shown.iter().eq(visible)
}

/// The numbers of the records, for a message.
fn outline(batches: &[Records]) -> Vec<Vec<(Option<u8>, usize)>> {
    let record = |(_, bytes): &(u32, Vec<u8>)| (bytes.first().copied(), bytes.len());
    let batch = |batch: &Records| batch.iter().map(record).collect();
    batches.iter().map(batch).collect()
}

impl World {
    /// A disk on which the first start migrates these batches from a file of an older format.
    pub fn new(options: Options, migrated: Vec<Shape>, counters: &Counters) -> Self {
        let directory = SimulatedDirectory::new();
        if !migrated.is_empty() {
            directory.put("journal", OLD_JOURNAL);
        }
        Self {
            directory,
            counters: counters.clone(),
            options,
            migrated,
            journal: None,
            has_failed: false,
            left: Left::Unknown,
            acknowledged: None,
            positions: Vec::new(),
            possible: Vec::new(),
            undone: Vec::new(),
            exposed: 0,
            is_faulty: false,
            is_limited: false,
            records: 0,
        }
    }

    /// An independent copy.
    pub fn fork(&self) -> Self {
        let mut fork = self.clone();
        fork.directory = self.directory.fork();
        if let Some(journal) = &mut fork.journal {
            *journal.directory() = fork.directory.clone();
        }
        fork
    }

    /// Takes a step, and returns whether it succeeded. A journal call starts the journal if
    /// necessary.
    pub fn apply(&mut self, step: &Step) -> bool {
        match *step {
            Step::Kill => self.stop(SimulatedDirectory::restart),
            Step::PowerCut(seed) => self.stop(|directory| directory.power_cycle(seed)),
            Step::Inject(after, fault) => {
                self.directory.inject(after, fault);
                self.is_faulty = true;
            }
            Step::Capacity(bytes) => {
                self.directory.set_capacity(bytes);
                self.is_limited = bytes.is_some();
            }
            _ => {
                let Some(mut journal) = self.journal.take().or_else(|| self.start()) else {
                    return false;
                };
                let is_done = self.call(&mut journal, step);
                self.journal = (!(is_done && *step == Step::Close)).then_some(journal);
                return is_done;
            }
        }
        true
    }

    /// Takes steps that must succeed.
    pub fn run(&mut self, steps: &[Step]) {
        for step in steps {
            assert!(self.apply(step), "{step:?} failed");
        }
    }

    fn stop(&mut self, stop: impl FnOnce(&SimulatedDirectory)) {
        stop(&self.directory);
        (self.journal, self.has_failed, self.is_faulty) = (None, false, false);
    }

    fn batches(&self) -> Vec<Records> {
        self.acknowledged.clone().unwrap_or_default()
    }

    /// A batch whose records differ from all others, as far as their lengths allow.
    fn invent(&mut self, shape: &Shape) -> (Batch, Records) {
        let (mut batch, mut records) = (Batch::new(), Vec::new());
        for &(stream, len) in shape {
            self.records += 1;
            let mut bytes = (self.records | 0xa5a5 << 32)
                .to_le_bytes()
                .repeat(len / 8 + 1);
            bytes.truncate(len);
            batch.push(stream, &[&bytes[..len / 3], &bytes[len / 3..]]);
            records.push((stream, bytes));
        }
        (batch, Rc::new(records))
    }

    /// Checks that an injected fault explains this error.
    fn excuse(&self, error: &Error) {
        let case = match error {
            Error::Full { .. } if self.is_limited => "full",
            Error::Io { .. } if self.is_faulty => "refused operation",
            Error::Failed(_) if self.is_faulty => "failed journal",
            _ => panic!("false alarm: {error}"),
        };
        self.counters.add(case);
    }

    fn start(&mut self) -> Option<Journal<SimulatedDirectory>> {
        let mut journal = Journal::new(self.directory.clone(), self.options);
        let started = journal.exists().and_then(|exists| match exists {
            true => self.recover(&mut journal),
            false => self.create(&mut journal),
        });
        if let Err(error) = started {
            self.excuse(&error);
            self.left = Left::Unknown;
            return None;
        }
        (self.left, self.exposed) = (Left::Open, 0);
        self.possible.clear();
        Some(journal)
    }

    fn create(&mut self, journal: &mut Journal<SimulatedDirectory>) -> Result<(), Error> {
        assert!(self.acknowledged.is_none(), "the journal has vanished");
        let old = self.directory.files().remove("journal");
        let expected = (!self.migrated.is_empty()).then_some(OLD_JOURNAL);
        assert_eq!(old.as_deref(), expected, "the old journal must stay");
        let shapes = self.migrated.clone();
        let (mut batches, records): (Vec<_>, Vec<_>) =
            shapes.iter().map(|shape| self.invent(shape)).unzip();
        self.possible.push(Some(records.clone()));
        journal.create(|journal| {
            let positions = batches.iter_mut().map(|batch| journal.append(batch));
            self.positions = positions.collect::<Result<_, Error>>()?;
            Ok::<(), Error>(())
        })?;
        self.acknowledged = Some(records);
        self.counters.add("created");
        Ok(())
    }

    fn recover(&mut self, journal: &mut Journal<SimulatedDirectory>) -> Result<(), Error> {
        let (found, positions, shown) = recover(journal).inspect_err(|error| {
            let is_created = self.acknowledged.is_some();
            assert!(
                !is_created || !error.is_full(),
                "a start needs no free space"
            );
            // On a full disk the last batch is rewritten in place, where a power cut can tear it.
            if self.is_limited && self.exposed > 0 {
                let mut batches = self.batches();
                batches.pop();
                self.possible.push(Some(batches));
            }
        })?;
        let fits = |model: &Contents| model.as_ref().is_some_and(|it| is_same(&shown, it));
        if !fits(&self.acknowledged) {
            let (model, outlined) = (outline(&self.batches()), outline(&shown));
            assert!(
                self.possible.iter().any(fits),
                "{outlined:?}, not {model:?}"
            );
            self.counters.add("interrupted operation took effect");
        } else if !self.possible.is_empty() {
            self.counters.add("interrupted operation had no effect");
        }
        if self.left != Left::Unknown {
            assert_eq!(found == Recovery::Closed, self.left == Left::Closed);
        }
        self.counters.add(match found {
            Recovery::Closed => "found closed",
            Recovery::Torn => "found torn",
            _ => "found crashed",
        });
        (self.acknowledged, self.positions) = (Some(shown), positions);
        Ok(())
    }

    fn call(&mut self, journal: &mut Journal<SimulatedDirectory>, step: &Step) -> bool {
        let operations = self.directory.operations();
        let called = match step {
            Step::Append(shape) => self.append(journal, shape),
            Step::Replace(shape) => self.replace(journal, shape),
            Step::DropBefore(choice) => self.drop_before(journal, *choice),
            Step::Read(choice) => self.read(journal, *choice),
            Step::Close => self.close(journal),
            Step::ReleaseSpace => {
                if journal.release_space() {
                    self.counters.add("released the reserve");
                }
                return true;
            }
            Step::Background(steps) => {
                (0..*steps).for_each(|_| self.directory.step_background());
                return true;
            }
            _ => Ok(()),
        };
        if self.has_failed {
            assert_eq!(self.directory.operations(), operations, "it must be dead");
            let writes = matches!(step, Step::Append(_) | Step::Replace(_) | Step::Close);
            assert!(!writes || matches!(called, Err(Error::Failed(None))));
            self.counters.add("call of a failed journal");
        }
        if let Err(error) = &called {
            self.excuse(error);
            self.has_failed |= matches!(error, Error::Failed(_));
        }
        called.is_ok()
    }

    /// Notes the outcome of a call that changes the contents to `next`.
    fn change<T>(&mut self, next: Vec<Records>, called: Result<T, Error>) -> Result<T, Error> {
        match called {
            Ok(_) => self.acknowledged = Some(next),
            Err(Error::Failed(Some(_))) => self.possible.push(Some(next)),
            Err(_) => {}
        }
        called
    }

    fn segments(&mut self) -> Vec<String> {
        let mut names = self.directory.names().unwrap_or_default();
        names.retain(|name| name.starts_with("segment-"));
        names
    }

    fn has_next(&mut self) -> bool {
        matches!(self.directory.len("segment.next"), Ok(Some(_)))
    }

    fn append(
        &mut self,
        journal: &mut Journal<SimulatedDirectory>,
        shape: &Shape,
    ) -> Result<(), Error> {
        let (mut batch, records) = self.invent(shape);
        let (len, before) = (batch.len(), self.segments());
        let had_next = self.has_next();
        let appended = journal.append(&mut batch);
        assert_eq!(batch.len(), if appended.is_ok() { 0 } else { len });
        let position = self.change([self.batches(), vec![records]].concat(), appended)?;
        assert!(self.positions.last() < Some(&position));
        self.positions.push(position);
        self.undone.clear();
        self.exposed += 1;
        if had_next && !self.has_next() {
            self.counters.add("took the next segment");
        }
        let after = self.segments();
        if after != before {
            let is_recycled = after.len() == before.len();
            (self.counters).add(if is_recycled { "recycled" } else { "grew" });
        }
        match len as u64 {
            0 => self.counters.add("empty batch"),
            len if len > self.options.segment_bytes => self.counters.add("oversized batch"),
            _ => self.counters.add("appended"),
        }
        Ok(())
    }

    fn replace(
        &mut self,
        journal: &mut Journal<SimulatedDirectory>,
        shape: &Shape,
    ) -> Result<(), Error> {
        let ((mut batch, records), before) = (self.invent(shape), self.acknowledged.clone());
        let position = self.change(vec![records], journal.replace(&mut batch))?;
        (self.positions, self.undone, self.exposed) = (vec![position], vec![before], 0);
        self.counters.add("replaced");
        Ok(())
    }

    fn drop_before(
        &mut self,
        journal: &mut Journal<SimulatedDirectory>,
        choice: usize,
    ) -> Result<(), Error> {
        let Some(index) = choice.checked_rem(self.positions.len()) else {
            return Ok(());
        };
        let before = self.acknowledged.clone();
        let dropped = journal.drop_before(self.positions[index]);
        self.change(self.batches().split_off(index), dropped)?;
        self.undone.push(before);
        for position in self.positions.drain(..index) {
            assert_matches!(journal.read(position), Err(Error::Misuse(_)));
            self.exposed = 0;
            self.counters.add("dropped");
        }
        Ok(())
    }

    fn read(&self, journal: &mut Journal<SimulatedDirectory>, choice: usize) -> Result<(), Error> {
        let index = choice.checked_rem(self.positions.len());
        let Some(index) = index.filter(|_| !self.has_failed) else {
            return Ok(());
        };
        let batch = journal.read(self.positions[index])?;
        let records = batch.records().map(|it| (it.stream, it.bytes.to_vec()));
        assert!(records.eq(self.batches()[index].iter().cloned()));
        self.counters.add("read");
        Ok(())
    }

    fn close(&mut self, journal: &mut Journal<SimulatedDirectory>) -> Result<(), Error> {
        self.left = Left::Unknown;
        journal.close()?;
        (self.left, self.exposed) = (Left::Closed, 0);
        if !self.is_limited {
            self.undone.clear();
        }
        Ok(())
    }
}
