//! A file that caches trial results, so that an interrupted run resumes and partial runs add up.
//!
//! A result is valid while the protocol and the mutant are unchanged. A trial that missed its
//! mutant is repeated if it gets more time or, for the test suite, if the tests have changed.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Result;

use super::trial::{Finding, TESTS, Trial};

/// Hashes of the sources for which the results are valid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Subject {
    /// Of the protocol.
    pub(crate) protocol: u64,
    /// Of its tests.
    pub(crate) tests: u64,
}

/// The file, and what it says.
pub(crate) struct Findings {
    path: PathBuf,
    subject: Subject,
    known: BTreeMap<String, (u64, Finding)>,
}

impl Findings {
    pub(crate) fn read(path: PathBuf, subject: Subject) -> Self {
        let text = fs::read_to_string(&path).unwrap_or_default();
        let known = text.lines().filter_map(parse).collect();
        Findings {
            path,
            subject,
            known,
        }
    }

    fn key(&self, changes: u64, trial: &Trial<'_>) -> String {
        let dropped = match trial.dropped {
            [] => "-".to_owned(),
            some => some.join("+"),
        };
        format!(
            "{:016x} {changes:016x} {} {} {} {dropped}",
            self.subject.protocol, trial.mutant, trial.checker, trial.number
        )
    }

    /// The key of a trial that found nothing.
    fn key_of_none(&self, changes: u64, trial: &Trial<'_>) -> String {
        let mut key = self.key(changes, trial);
        if trial.checker == TESTS {
            key.push_str(&format!("@{:016x}", self.subject.tests));
        }
        key
    }

    /// The cached result of a trial, unless it is a miss with less time than this trial has.
    pub(crate) fn find(&self, changes: u64, trial: &Trial<'_>) -> Option<Finding> {
        let found = self.known.get(&self.key(changes, trial));
        if let Some((_, finding)) = found.filter(|(_, finding)| finding.by.is_some()) {
            return Some(finding.clone());
        }
        let (seconds, finding) = self.known.get(&self.key_of_none(changes, trial))?;
        (*seconds >= trial.seconds).then(|| finding.clone())
    }

    /// Writes a finding down.
    pub(crate) fn add(&mut self, changes: u64, trial: &Trial<'_>, finding: &Finding) -> Result<()> {
        let key = match finding.by {
            Some(_) => self.key(changes, trial),
            None => self.key_of_none(changes, trial),
        };
        let by = finding.by.as_deref().unwrap_or("-").replace(' ', "-");
        let line = format!(
            "{key} {} {} {} {} {by}\n",
            trial.seconds, finding.tries, finding.unit, finding.micros
        );
        let mut file = fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.path)?;
        file.write_all(line.as_bytes())?;
        self.known.insert(key, (trial.seconds, finding.clone()));
        Ok(())
    }
}

fn parse(line: &str) -> Option<(String, (u64, Finding))> {
    let words: Vec<&str> = line.split(' ').collect();
    let [key @ .., seconds, tries, unit, micros, by] = &words[..] else {
        return None;
    };
    let finding = Finding {
        by: (*by != "-").then(|| (*by).to_owned()),
        tries: tries.parse().ok()?,
        unit: (*unit).to_owned(),
        micros: micros.parse().ok()?,
    };
    (key.len() == 6).then(|| Some((key.join(" "), (seconds.parse().ok()?, finding))))?
}

/// The FNV-1a hash of the texts.
pub(crate) fn hash(texts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for text in texts {
        for byte in text.as_ref().iter().chain(b"\n") {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
    hash
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::Scratch;

    #[test]
    fn a_finding_outlives_the_run_but_not_the_code() {
        let scratch = Scratch::new("findings").unwrap();
        let subject = |protocol, tests| Subject { protocol, tests };
        let path = scratch.path().join("findings");
        let trial = |seconds| Trial {
            mutant: 7,
            checker: "worlds",
            number: 1,
            seconds,
            dropped: &[],
        };
        let finding = |by: Option<&str>| Finding::new(by.map(str::to_owned), 3, "seeds", 55);
        let mut findings = Findings::read(path.clone(), subject(1, 1));
        findings.add(10, &trial(5), &finding(None)).unwrap();
        findings
            .add(11, &trial(5), &finding(Some("one vote")))
            .unwrap();
        let again = Findings::read(path.clone(), subject(1, 1));
        assert_eq!(again.find(10, &trial(5)), Some(finding(None)));
        assert_eq!(again.find(10, &trial(6)), None, "more time, another trial");
        assert_eq!(again.find(11, &trial(60)), Some(finding(Some("one-vote"))));
        assert_eq!(again.find(12, &trial(5)), None, "another mutant");
        let dropped = ["one-vote".to_owned()];
        let without = Trial {
            dropped: &dropped,
            ..trial(5)
        };
        assert_eq!(again.find(11, &without), None);
        assert_eq!(
            Findings::read(path.clone(), subject(2, 1)).find(11, &trial(5)),
            None,
            "other code"
        );
    }

    #[test]
    fn a_survivor_of_the_tests_is_tried_again_when_there_are_others() {
        let scratch = Scratch::new("survivors").unwrap();
        let path = scratch.path().join("findings");
        let subject = |tests| Subject { protocol: 1, tests };
        let trial = Trial::first(7, TESTS, 0);
        let finding = |by: Option<&str>| Finding::new(by.map(str::to_owned), 1, "tests", 55);
        let mut findings = Findings::read(path.clone(), subject(1));
        findings.add(10, &trial, &finding(None)).unwrap();
        findings.add(11, &trial, &finding(Some("laws"))).unwrap();
        assert_eq!(findings.find(10, &trial), Some(finding(None)));
        let mut later = Findings::read(path.clone(), subject(2));
        assert_eq!(later.find(10, &trial), None);
        assert_eq!(later.find(11, &trial), Some(finding(Some("laws"))));
        later.add(10, &trial, &finding(Some("laws"))).unwrap();
        let latest = Findings::read(path, subject(2));
        assert_eq!(latest.find(10, &trial), Some(finding(Some("laws"))));
    }

    #[test]
    fn texts_have_their_hashes() {
        assert_ne!(hash(["a", "b"]), hash(["ab"]));
        assert_ne!(hash(["a"]), hash(["b"]));
    }
}
