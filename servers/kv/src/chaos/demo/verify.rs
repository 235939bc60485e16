//! The last phase of `kv demo`: reads back every write from one node, and compares it with the
//! outcome that its writer recorded in the [ledger](super::ledger).
//!
//! Keys are fetched in pipelined `MGET` batches. An acknowledged write whose key is missing is
//! lost. A key with a value other than the one written is wrong, whatever the write's outcome. A
//! write of unknown outcome may be present or not; those present are counted.

use core::net::SocketAddr;
use core::ops::Range;

use super::input::Input;
use super::ledger::Outcome;
use crate::io::client::{Connection, Lost};
use resp::reply::Reply;

/// The number of keys in one `MGET`.
const BATCH_LEN: usize = 100;

/// The maximum number of batches in flight.
const BATCHES_MAX: usize = 8;

/// How many failures are described.
const EXAMPLES_MAX: usize = 5;

/// The consistency of the reads.
#[derive(Debug, PartialEq, Eq)]
pub enum ReadMode {
    /// The leader confirms its leadership before it replies.
    Linearizable,
    /// Any node replies from the state that it has applied.
    Local,
}

/// The result of comparing a node's keys with the ledger.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Acknowledged writes that were present.
    pub found: usize,
    /// Acknowledged writes that were missing.
    pub lost: usize,
    /// Writes whose key had a different value, or that were present although refused.
    pub wrong: usize,
    /// Writes of unknown outcome that were present.
    pub unknown_found: usize,
    /// Descriptions of the first few failures.
    pub examples: Vec<String>,
}

impl Findings {
    /// Counts one write, given the value that was written and the one that was found.
    pub(super) fn compare(
        &mut self,
        outcome: Outcome,
        key: &[u8],
        expected: &[u8],
        found: Option<&[u8]>,
    ) {
        let failure = match (outcome, found) {
            (Outcome::Acknowledged, None) => {
                self.lost += 1;
                "is missing"
            }
            (_, Some(found)) if found != expected => {
                self.wrong += 1;
                "has another value"
            }
            (Outcome::Refused, Some(_)) => {
                self.wrong += 1;
                "was refused and is there"
            }
            (Outcome::Acknowledged, Some(_)) => {
                self.found += 1;
                return;
            }
            (Outcome::Unknown, Some(_)) => {
                self.unknown_found += 1;
                return;
            }
            // These writes need not be present.
            (Outcome::Open, _) | (Outcome::Unknown | Outcome::Refused, None) => return,
        };

        if self.examples.len() < EXAMPLES_MAX {
            self.examples
                .push(format!("{} {failure}", key.escape_ascii()));
        }
    }
}

/// Reads all writes back from the node at `address`. After each batch, calls `progress` with the
/// number of writes compared so far.
///
/// # Errors
/// The connection broke, or the node refused a read, for example because it is no longer the
/// leader.
pub async fn read_back(
    address: SocketAddr,
    mode: ReadMode,
    input: &Input,
    outcomes: &[Outcome],
    mut progress: impl FnMut(usize),
) -> Result<Findings, Lost> {
    let mut connection = Connection::open(address).await?;
    if mode == ReadMode::Local && connection.ask(&["READONLY"]).await? != "+OK" {
        return Err(Lost("READONLY was refused".into()));
    }

    let mut findings = Findings::default();
    let starts = || (0..outcomes.len()).step_by(BATCH_LEN);
    let batch = |start: usize| start..outcomes.len().min(start + BATCH_LEN);

    // Fill the pipeline, and then queue one more batch for each reply.
    let mut unsent = starts();
    for start in unsent.by_ref().take(BATCHES_MAX) {
        queue_batch(&mut connection, input, batch(start));
    }
    for start in starts() {
        connection.send().await?;
        let answer =
            |reply: &Reply<'_>| compare(input, outcomes, batch(start), reply, &mut findings);
        // The outer error is a broken connection, and the inner one a refused read.
        connection.receive(answer).await??;
        progress(batch(start).end);
        if let Some(start) = unsent.next() {
            queue_batch(&mut connection, input, batch(start));
        }
    }
    Ok(findings)
}

/// Queues an `MGET` for the keys of the writes in `batch`.
fn queue_batch(connection: &mut Connection, input: &Input, batch: Range<usize>) {
    let key = |number| {
        let mut key = Vec::new();
        input.key(number, &mut key);
        key
    };
    let keys: Vec<Vec<u8>> = batch.map(key).collect();
    let mut args: Vec<&[u8]> = vec![b"MGET"];
    args.extend(keys.iter().map(Vec::as_slice));
    connection.push(args.into_iter());
}

/// Adds the reply to one `MGET` to the findings.
fn compare(
    input: &Input,
    outcomes: &[Outcome],
    batch: Range<usize>,
    reply: &Reply<'_>,
    findings: &mut Findings,
) -> Result<(), Lost> {
    let values = match reply {
        Reply::Array(values) if values.len() == batch.len() => values,
        Reply::Error(text) => return Err(Lost(String::from_utf8_lossy(text).into_owned())),
        _ => return Err(Lost("MGET was not answered with as many values".into())),
    };

    let mut key = Vec::new();
    let mut expected = Vec::new();
    for (number, value) in batch.zip(values) {
        let found = match value {
            Reply::Bulk(value) => Some(*value),
            Reply::Null => None,
            _ => {
                return Err(Lost(
                    "MGET was answered with something else than values".into(),
                ));
            }
        };
        input.key(number, &mut key);
        input.value(number, &mut expected);
        findings.compare(outcomes[number], &key, &expected, found);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losses_and_changes_are_told_from_what_is_unknown() {
        let mut findings = Findings::default();
        findings.compare(Outcome::Acknowledged, b"k", b"v", Some(b"v"));
        findings.compare(Outcome::Unknown, b"k", b"v", Some(b"v"));
        findings.compare(Outcome::Unknown, b"k", b"v", None);
        findings.compare(Outcome::Refused, b"k", b"v", None);
        assert!(findings.examples.is_empty());
        findings.compare(Outcome::Acknowledged, b"a", b"v", None);
        findings.compare(Outcome::Acknowledged, b"b", b"v", Some(b"w"));
        findings.compare(Outcome::Unknown, b"c", b"v", Some(b"w"));
        findings.compare(Outcome::Refused, b"d", b"v", Some(b"v"));
        let examples = [
            "a is missing",
            "b has another value",
            "c has another value",
            "d was refused and is there",
        ];
        let expected = Findings {
            found: 1,
            lost: 1,
            wrong: 3,
            unknown_found: 1,
            examples: examples.map(String::from).into(),
        };
        assert_eq!(findings, expected);
    }
}
