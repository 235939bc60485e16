//! Checks a state machine for the mistakes that let members diverge.

mod batches;

use std::fmt::{self, Debug};
use std::io;
use std::time::Duration;

use super::host::WALL_CLOCK_START;
use super::network::Random;
use crate::server::prelude::*;
use crate::server::{Context, Frozen, SnapshotReader, StateMachine, codec};

/// With more commands than this, snapshots are taken at about this many points.
const POINTS_MAX: usize = 64;

/// What [`check_state`] has found. Its text says where, what differs, and the usual cause.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// Which rule is broken.
    pub kind: DifferenceKind,
    /// How many of the commands had been applied when it showed.
    pub applied: usize,
    text: String,
}

/// A rule that a state machine has broken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum DifferenceKind {
    /// Two instances differ after the same commands.
    Nondeterminism,
    /// A command or an answer is not the same after it was encoded and decoded.
    Encoding,
    /// A snapshot cannot be written, read or restored, or the restored state differs.
    Snapshot,
    /// Later commands have changed a frozen state.
    ShallowFreeze,
    /// [`StateMachine::applied_index`] is not the index of the last command in the state.
    AppliedIndex,
    /// [`StateMachine::apply_batch`] differs from `apply`, or does not answer each command.
    Batch,
}

impl DifferenceKind {
    const fn advice(self) -> &'static str {
        match self {
            Self::Nondeterminism => {
                "`make` and `apply` must not use a clock, random numbers, shared data or the order \
                 of a `HashMap`; take the time from `Context`, and put random numbers in commands"
            }
            Self::Encoding => {
                "look for `#[serde(skip)]`, and for `Some(None)` or `Some(())`, which are read back \
                 as `None`"
            }
            Self::Snapshot => {
                "a snapshot must hold the whole state, and `restore` must replace all of it; look \
                 for a forgotten field, and for `Some(None)` or `Some(())`, which are read back as \
                 `None`"
            }
            Self::ShallowFreeze => {
                "a snapshot is written while commands go on, so `freeze` must share nothing that \
                 `apply` changes"
            }
            Self::AppliedIndex => {
                "store `Context::index` with every command, also one that changes nothing else, \
                 and include it in snapshots"
            }
            Self::Batch => {
                "members split the log differently, so each command of a batch must see the effects \
                 of those before it and use its own `Context`; store the index of the last one"
            }
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\nhint: {}", self.text, self.kind.advice())
    }
}

/// The same as `Display`, so that `unwrap` prints a readable message.
impl Debug for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Difference {}

/// Checks that a state machine is deterministic, and that its snapshots hold all of it.
///
/// - Two instances get the commands, and must give equal answers and have equal states.
/// - A third gets them as they come out of the log, encoded and decoded. Answers must survive that
///   too, since [`execute_once`](crate::server::Handle::execute_once) stores them.
/// - Before and after each command, or at about 64 points of a longer list, the state is frozen,
///   written, read and restored, both into a new instance and over an older state. These go on, and
///   must agree with the first.
/// - A frozen state is also written only after later commands, which must not have changed it.
/// - A state with an [`applied_index`](StateMachine::applied_index) must report each command's index.
/// - A state with an [`apply_batch`](StateMachine::apply_batch) gets the commands in one batch, singly
///   and in random splits, and must agree with `apply`.
///
/// `make` returns a new, empty state at each call; one on disk needs a new file each time. States
/// are compared with `==`, so the order of a `HashMap` in a snapshot does not matter. Indexes and
/// times in the [`Context`] advance by uneven steps, which are the same in every run.
///
/// # Errors
///
/// The first difference. A panic of the state machine is not caught.
#[doc(alias("determinism", "fuzz"))]
pub fn check_state<S>(make: impl Fn() -> S, commands: &[S::Command]) -> Result<(), Difference>
where
    S: StateMachine<Command: Clone + Debug, Answer: PartialEq + Debug> + PartialEq + Debug,
{
    let compare = &|left: &S, right: &S| differ(left, right);
    Check::new(&make, compare, commands).run()
}

/// Like [`check_state`], and compares what `view` returns: all rows of a database, or a state
/// without its caches. What the view leaves out is checked only through answers.
///
/// # Errors
///
/// The first difference.
pub fn check_state_by<S, V: PartialEq + Debug>(
    make: impl Fn() -> S,
    commands: &[S::Command],
    view: impl Fn(&S) -> V,
) -> Result<(), Difference>
where
    S: StateMachine<Command: Clone + Debug, Answer: PartialEq + Debug>,
{
    let compare = &|left: &S, right: &S| differ(&view(left), &view(right));
    Check::new(&make, compare, commands).run()
}

fn differ<T: PartialEq + Debug>(left: &T, right: &T) -> Option<String> {
    (left != right).then(|| contrast(left, right))
}

/// Both values, shortened to the surroundings of the first character in which they differ.
pub(super) fn contrast(left: &dyn Debug, right: &dyn Debug) -> String {
    let (left, right) = (format!("{left:?}"), format!("{right:?}"));
    let pairs = left.chars().zip(right.chars());
    let start = (pairs.take_while(|(left, right)| left == right).count()).saturating_sub(200);
    let note = match left == right {
        true => "\n  (they print alike, and `==` says that they differ, as it does for a NaN)",
        false => "",
    };
    let (left, right) = (excerpt(&left, start), excerpt(&right, start));
    format!("\n  expected: {left}\n     found: {right}{note}")
}

fn excerpt(text: &str, start: usize) -> String {
    let mut rest = text.chars().skip(start);
    let part: String = rest.by_ref().take(400).collect();
    let dots = |is_cut| if is_cut { "..." } else { "" };
    format!("{}{part}{}", dots(start > 0), dots(rest.next().is_some()))
}

/// An instance that has to agree with the first one.
struct Follower<S> {
    state: S,
    kind: DifferenceKind,
    origin: String,
}

/// A frozen state that is not written yet, and a copy of the state at that point.
struct Held<S: StateMachine> {
    frozen: S::Snapshot,
    expected: S,
    point: usize,
}

struct Check<'a, S: StateMachine> {
    make: &'a dyn Fn() -> S,
    compare: &'a dyn Fn(&S, &S) -> Option<String>,
    commands: &'a [S::Command],
    applied: usize,
}

impl<'a, S: StateMachine<Command: Clone + Debug, Answer: PartialEq + Debug>> Check<'a, S> {
    const fn new(
        make: &'a dyn Fn() -> S,
        compare: &'a dyn Fn(&S, &S) -> Option<String>,
        commands: &'a [S::Command],
    ) -> Self {
        Check {
            make,
            compare,
            commands,
            applied: 0,
        }
    }

    /// Each pass adds one source of differences, so that the right one is blamed.
    fn run(mut self) -> Result<(), Difference> {
        self.pass(DifferenceKind::Nondeterminism, "a second instance")?;
        self.pass(
            DifferenceKind::Encoding,
            "an instance with decoded commands",
        )?;
        self.snapshots()?;
        self.batches()
    }

    fn is_point(&self) -> bool {
        let stride = self.commands.len().div_ceil(POINTS_MAX).max(1);
        self.applied.is_multiple_of(stride) || self.applied == self.commands.len()
    }

    fn pass(&mut self, kind: DifferenceKind, origin: &str) -> Result<(), Difference> {
        let (mut first, state, origin) = ((self.make)(), (self.make)(), origin.into());
        let mut followers = [Follower {
            state,
            kind,
            origin,
        }];
        self.applied = 0;
        if let Some(index @ 1..) = first.applied_index() {
            let what = format!("`make` must return an empty state, and this has applied {index}");
            return Err(self.found(DifferenceKind::AppliedIndex, &what));
        }
        self.agree(&first, &followers[0])?;
        for (command, context) in self.commands.iter().zip(contexts()) {
            self.apply(&mut first, &mut followers, command, &context)?;
            if self.is_point() {
                self.agree(&first, &followers[0])?;
            }
        }
        Ok(())
    }

    fn snapshots(&mut self) -> Result<(), Difference> {
        let (mut first, mut followers) = ((self.make)(), Vec::new());
        let (mut held, mut steps) = (None, self.commands.iter().zip(contexts()));
        self.applied = 0;
        loop {
            if self.is_point() {
                held = Some(self.snapshot(&mut first, &mut followers, held)?);
            }
            let Some((command, context)) = steps.next() else {
                return Ok(());
            };
            self.apply(&mut first, &mut followers, command, &context)?;
        }
    }

    fn snapshot(
        &self,
        first: &mut S,
        followers: &mut Vec<Follower<S>>,
        held: Option<Held<S>>,
    ) -> Result<Held<S>, Difference> {
        followers.iter().try_for_each(|it| self.agree(first, it))?;
        let older = held.map(|held| self.check_held(held)).transpose()?;
        first.sync().map_err(|error| self.failed("sync", &error))?;
        let (bytes, point) = (self.write(first.freeze())?, self.applied);
        let restored = |state, onto: &str| {
            let follower = Follower {
                state: self.restore(state, &bytes)?,
                kind: DifferenceKind::Snapshot,
                origin: format!(
                    "{onto} that was restored from the snapshot after {point} commands"
                ),
            };
            self.agree(first, &follower).map(|()| follower)
        };
        // Two stay to the end, for what a view does not show and only a much later answer does.
        let middle = self.commands.len() / 2;
        followers.truncate(if point > middle { 4 } else { 2 });
        followers.push(restored((self.make)(), "a new instance")?);
        if let Some(older) = older {
            followers.push(restored(older, "an older state")?);
        }
        Ok(Held {
            expected: self.restore((self.make)(), &bytes)?,
            frozen: first.freeze(),
            point,
        })
    }

    /// Returns the state as it was at the earlier point.
    fn check_held(&self, held: Held<S>) -> Result<S, Difference> {
        let follower = Follower {
            state: self.restore((self.make)(), &self.write(held.frozen)?)?,
            kind: DifferenceKind::ShallowFreeze,
            origin: format!(
                "what was frozen after {} commands and written now",
                held.point
            ),
        };
        self.agree(&held.expected, &follower)?;
        Ok(held.expected)
    }

    fn write(&self, frozen: S::Snapshot) -> Result<Vec<u8>, Difference> {
        let mut bytes = Vec::new();
        let written = frozen.write(&mut bytes);
        written.map_err(|error| self.failed("write", &error))?;
        Ok(bytes)
    }

    fn restore(&self, mut state: S, bytes: &[u8]) -> Result<S, Difference> {
        let snapshot = Frozen::read(SnapshotReader::from_bytes(S::VERSION, bytes.to_vec()));
        let restored = state.restore(snapshot.map_err(|error| self.failed("read", &error))?);
        restored.map_err(|error| self.failed("restore", &error))?;
        Ok(state)
    }

    fn apply(
        &mut self,
        first: &mut S,
        followers: &mut [Follower<S>],
        command: &S::Command,
        context: &Context,
    ) -> Result<(), Difference> {
        let has_index = first.applied_index().is_some();
        let expected = first.apply(command.clone(), context);
        self.applied += 1;
        let (index, wanted) = (first.applied_index(), has_index.then_some(context.index));
        if index != wanted {
            let what = format!("`applied_index` is {index:?}, and must be {wanted:?}");
            return Err(self.found(DifferenceKind::AppliedIndex, &what));
        }
        for follower in followers {
            let is_encoded = follower.kind == DifferenceKind::Encoding;
            let command = match is_encoded {
                true => self.round_trip(command, "command")?,
                false => command.clone(),
            };
            if let Some(contrast) = differ(&expected, &follower.state.apply(command, context)) {
                let what = format!("{} gives another answer: {contrast}", follower.origin);
                return Err(self.found(follower.kind, &what));
            }
            if is_encoded
                && let Some(contrast) = differ(&expected, &self.round_trip(&expected, "answer")?)
            {
                let what = format!("the answer changes when it is encoded and decoded: {contrast}");
                return Err(self.found(follower.kind, &what));
            }
        }
        Ok(())
    }

    fn round_trip<T>(&self, value: &T, name: &str) -> Result<T, Difference>
    where
        T: serde::Serialize + serde::de::DeserializeOwned,
    {
        let mut bytes = Vec::new();
        let decoded = codec::encode(value, &mut bytes).and_then(|()| codec::decode(&bytes));
        decoded.map_err(|error| {
            let what = format!("serde cannot write the {name} and read it back: {error}");
            self.found(DifferenceKind::Encoding, &what)
        })
    }

    fn agree(&self, expected: &S, follower: &Follower<S>) -> Result<(), Difference> {
        let (origin, indexes) = (&follower.origin, [expected, &follower.state]);
        let [wanted, index] = indexes.map(S::applied_index);
        if index != wanted {
            let kind = match follower.kind {
                DifferenceKind::Snapshot => DifferenceKind::AppliedIndex,
                kind => kind,
            };
            let what = format!("{origin} has the `applied_index` {index:?}, and not {wanted:?}");
            return Err(self.found(kind, &what));
        }
        (self.compare)(expected, &follower.state).map_or(Ok(()), |contrast| {
            Err(self.found(follower.kind, &format!("{origin} differs: {contrast}")))
        })
    }

    fn failed(&self, step: &str, error: &io::Error) -> Difference {
        let what = format!("`{step}` has failed for a snapshot: {error}");
        self.found(DifferenceKind::Snapshot, &what)
    }

    fn found(&self, kind: DifferenceKind, what: &str) -> Difference {
        let text = match self.applied.checked_sub(1) {
            None => format!("before the first command, {what}"),
            Some(last) => {
                let command = excerpt(&format!("{:?}", self.commands[last]), 0);
                format!("after commands[{last}], which is {command}, {what}")
            }
        };
        Difference {
            kind,
            applied: self.applied,
            text,
        }
    }
}

/// Indexes have gaps, as a log has other entries too. Time stands still or takes steps of up to a
/// minute, and the wall clock now and then runs back.
fn contexts() -> impl Iterator<Item = Context> {
    let (mut random, mut index, mut term, mut elapsed) = (Random(0), 0, 1, Duration::ZERO);
    std::iter::repeat_with(move || {
        let is_new_term = random.happens(0.125);
        term += u64::from(is_new_term);
        index += 1 + u64::from(is_new_term);
        if !is_new_term {
            elapsed += Duration::from_micros(random.skewed(60_000_000));
        }
        let mut context = Context::new(index, elapsed);
        context.term = term;
        context.time += WALL_CLOCK_START - Duration::from_secs(term % 2);
        context
    })
}
