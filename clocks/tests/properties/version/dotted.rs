use std::collections::{BTreeMap, BTreeSet};

use clocks::version::{Dotted, VersionVector};
use clocks::{Canonical, Causality, DecodeError};
use proptest::prelude::*;

use super::dot;
use super::history::{Change, History, Step, pick, steps};
use crate::canonical::{check_decoding, round_trip};

type Vector = VersionVector<u8, 3>;
type Version = Dotted<u8, 3>;

/// A server that stores each version separately, with all updates that it has seen.
#[derive(Clone, Default)]
struct Server {
    seen: Vector,
    versions: Vec<Version>,
    history: History,
}

impl Server {
    /// Applies a client's write at server `id`.
    fn write(&mut self, id: u8, context: &Vector, saw: &BTreeSet<Change>) -> Version {
        self.seen.merge(context).unwrap();
        let change = self.seen.increment(id).unwrap();
        self.history.write(saw, id, 0);
        let version = Dotted::new(change, context.clone()).expect("the change is new");
        self.versions.retain(|own| !context.includes(own.dot()));
        self.versions.push(version.clone());
        version
    }

    /// Merges another server's versions, and keeps those that are not superseded.
    fn sync(&mut self, other: &Self) {
        self.seen.merge(&other.seen).unwrap();
        self.history.sync(&other.history);
        let mut all = std::mem::take(&mut self.versions);
        for version in &other.versions {
            if !all.contains(version) {
                all.push(version.clone());
            }
        }
        let is_past = |version: &Version| {
            let mut others = all.iter();
            others.any(|other| version.causality(other) == Causality::Before)
        };
        self.versions = all
            .iter()
            .filter(|version| !is_past(version))
            .cloned()
            .collect();
    }
}

proptest! {
    /// The single lookup of `Dotted` must agree with a comparison of the complete histories.
    #[test]
    fn versions_are_ordered_as_their_histories(steps in steps(3, 40, true)) {
        let mut servers: [Server; 3] = Default::default();
        let (mut contexts, mut sent) = (Vec::new(), Vec::<Server>::new());
        let mut written = BTreeMap::new();
        for (at, step) in steps {
            let server = &mut servers[at];
            let context = match step {
                Step::Write(context, _) => Some(pick(&contexts, context)),
                Step::WriteBlind(_) => Some(Default::default()),
                Step::Read => {
                    contexts.push((server.seen.clone(), server.history.seen()));
                    None
                }
                Step::Receive(message) => {
                    server.sync(&pick(&sent, message));
                    None
                }
                Step::Send => {
                    sent.push(server.clone());
                    None
                }
                Step::Discard(_) | Step::Reconcile => None,
            };
            if let Some((context, saw)) = context {
                let version = server.write(u8::try_from(at).unwrap(), &context, &saw);
                let change = (version.dot().id, version.dot().counter.get());
                written.insert(change, (version, saw));
            }
            let mut current: Vec<_> = server.versions.iter().map(Dotted::dot).collect();
            current.sort();
            let expected = server.history.current();
            prop_assert!(current.into_iter().eq(expected.keys().map(|(id, last)| dot(*id, *last))));
        }
        for (change, (version, saw)) in &written {
            round_trip(version);
            for (other_change, (other, other_saw)) in &written {
                let expected = if change == other_change {
                    Causality::Equal
                } else {
                    Causality::from_news(!other_saw.contains(change), !saw.contains(other_change))
                };
                prop_assert_eq!(version.causality(other), expected);
            }
        }
    }

    #[test]
    fn any_bytes_are_a_version_or_refused(bytes in prop::collection::vec(0..3_u8, 0..40)) {
        check_decoding::<Dotted<u8, 2>>(&bytes);
    }
}

#[test]
fn no_version_is_in_its_own_past() {
    let mut past = Vector::new();
    past.advance(dot(1, 2)).unwrap();
    assert_eq!(Dotted::new(dot(1, 2), past.clone()), None);
    let version = Dotted::new(dot(1, 4), past).unwrap();
    let mut bytes = round_trip(&version);
    let expected = [1, 0, 0, 0, 0, 0, 0, 0, 4, 0, 1, 1, 0, 0, 0, 0, 0, 0, 0, 2];
    assert_eq!(bytes, expected);
    bytes[8] = 2;
    assert_eq!(Version::from_bytes(&bytes), Err(DecodeError::NotCanonical));
    // The vector and a dot.
    assert_eq!(
        size_of::<Dotted<u64, 4>>(),
        size_of::<VersionVector<u64, 4>>() + 16
    );
}

#[test]
fn version_keeps_its_dot_apart_from_its_past() {
    let mut past = Vector::new();
    past.advance(dot(1, 2)).unwrap();
    let version = Version::new(dot(1, 4), past.clone()).unwrap();
    assert_eq!((version.dot(), version.past()), (dot(1, 4), &past));
}
