//! The table of results that `kv demo` and `kv cluster demo` print at the end.
//!
//! A [`Summary`] combines the outcomes that the writers recorded in the [`Ledger`], the failovers,
//! and the result of reading all writes back. [`Summary::is_flawless`] decides the exit code.

use core::fmt;
use core::time::Duration;

use super::ledger::Ledger;
use super::verify::Findings;

/// One kill of a leader, and the outage that it caused.
#[derive(Clone, Debug)]
pub struct Failover {
    /// The node that was killed.
    pub node: u64,
    /// A description of the moment of the kill, such as `at 20 %`.
    pub circumstance: String,
    /// From the kill to the first acknowledgement of a write sent after it. With shards, to the
    /// election of a new leader.
    pub outage: Duration,
}

/// The result of reading all writes back from one node.
#[derive(Debug)]
pub struct ReadBack {
    /// The node and the kind of read, as the table shows them.
    pub source: String,
    /// What the node had.
    pub findings: Findings,
}

/// The results of a demo. `Display` formats them as a table.
#[derive(Debug, Default)]
pub struct Summary {
    /// Acknowledged writes.
    pub acknowledged: usize,
    /// How long writes were sent.
    pub elapsed: Duration,
    /// The limit on writes per second, if there was one.
    pub rate: Option<u32>,
    /// Writes of unknown outcome.
    pub unknown: usize,
    /// The number of refused writes, and the server's error for the first of them.
    pub refused: (usize, Option<String>),
    /// Median, 99th percentile and longest time to an acknowledgement.
    pub latency: [Duration; 3],
    /// Each failover in order.
    pub failovers: Vec<Failover>,
    /// Each node that was read back.
    pub read_back: Vec<ReadBack>,
    /// Each node's bytes on disk.
    pub bytes_on_disk: Vec<u64>,
}

impl Summary {
    /// Summarises the writers' results. The caller adds the failovers and the read-backs.
    pub fn of(ledger: &Ledger, elapsed: Duration, rate: Option<u32>) -> Self {
        Self {
            acknowledged: ledger.acknowledged,
            elapsed,
            rate,
            unknown: ledger.unknown,
            refused: ledger.refused.clone(),
            latency: [0.5, 0.99, 1.0].map(|quantile| ledger.latency(quantile)),
            ..Self::default()
        }
    }

    /// Acknowledged writes missing, over all nodes that were read back.
    pub fn lost(&self) -> usize {
        self.read_back.iter().map(|node| node.findings.lost).sum()
    }

    /// Keys with a wrong value, over all nodes that were read back.
    pub fn wrong(&self) -> usize {
        self.read_back.iter().map(|node| node.findings.wrong).sum()
    }

    /// Whether no write was lost, changed or refused, and each node that was read back had all
    /// acknowledged writes.
    pub fn is_flawless(&self) -> bool {
        let complete = |node: &ReadBack| node.findings.found == self.acknowledged;
        self.lost() == 0
            && self.wrong() == 0
            && self.refused.0 == 0
            && !self.read_back.is_empty()
            && self.read_back.iter().all(complete)
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut row = |name: &str, value: &str, note: &str| {
            let line = format!("  {name:<18}{value:>12}  {note}");
            writeln!(out, "{}", line.trim_end())
        };

        let per_second =
            grouped(self.acknowledged as u128 * 1000 / self.elapsed.as_millis().max(1));
        let seconds = self.elapsed.as_secs_f64();
        let limit = self.rate.map_or(String::new(), |rate| {
            format!(" of at most {}", grouped(rate))
        });
        let rate = format!("in {seconds:.1} s: {per_second} per second{limit}");
        row("acknowledged", &grouped(self.acknowledged), &rate)?;

        // The last read-back is the linearizable one.
        let last = self.read_back.last();
        let found = grouped(last.map_or(0, |node| node.findings.unknown_found));
        let took_place = format!("answer lost with the connection; {found} took place");
        let note = if self.unknown == 0 { "" } else { &took_place };
        row("unknown", &grouped(self.unknown), note)?;
        row("lost", &grouped(self.lost()), "")?;
        row("read back wrong", &grouped(self.wrong()), "")?;
        if let (1.., Some(text)) = (self.refused.0, &self.refused.1) {
            row("refused", &grouped(self.refused.0), text)?;
        }

        for (name, latency) in ["latency p50", "latency p99", "latency max"]
            .iter()
            .zip(self.latency)
        {
            row(name, &milliseconds(latency), "")?;
        }
        for (failover, number) in self.failovers.iter().zip(1..) {
            let name = format!("failover {number}");
            let note = format!(
                "without a leader: n{} killed {}",
                failover.node, failover.circumstance
            );
            row(&name, &milliseconds(failover.outage), &note)?;
        }
        for node in &self.read_back {
            row("read back", &grouped(node.findings.found), &node.source)?;
        }
        for (bytes, number) in self.bytes_on_disk.iter().zip(1..) {
            row("on disk", &megabytes(*bytes), &format!("n{number}"))?;
        }
        Ok(())
    }
}

/// Formats a number with thousands separators.
pub fn grouped(number: impl fmt::Display) -> String {
    let digits = number.to_string();
    let groups = digits.as_bytes().rchunks(3).rev();
    Vec::from_iter(groups.map(String::from_utf8_lossy)).join(",")
}

fn milliseconds(duration: Duration) -> String {
    format!("{:.1} ms", duration.as_secs_f64() * 1000.0)
}

fn megabytes(bytes: u64) -> String {
    let tenths = bytes / 100_000;
    format!("{}.{} MB", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary() -> Summary {
        let read_back = |source: &str| ReadBack {
            source: source.into(),
            findings: Findings {
                found: 612_345,
                unknown_found: 300,
                ..Findings::default()
            },
        };
        Summary {
            acknowledged: 612_345,
            elapsed: Duration::from_millis(20_500),
            rate: Some(60_000),
            unknown: 512,
            refused: (0, None),
            latency: [12, 48, 1900].map(Duration::from_millis),
            failovers: vec![Failover {
                node: 1,
                circumstance: "at 25 %".into(),
                outage: Duration::from_millis(1210),
            }],
            read_back: vec![read_back("n1, by itself"), read_back("n3, linearizable")],
            bytes_on_disk: vec![85_160_000],
        }
    }

    #[test]
    fn golden_table() {
        let expected = "  \
  acknowledged           612,345  in 20.5 s: 29,870 per second of at most 60,000
  unknown                    512  answer lost with the connection; 300 took place
  lost                         0
  read back wrong              0
  latency p50            12.0 ms
  latency p99            48.0 ms
  latency max          1900.0 ms
  failover 1           1210.0 ms  without a leader: n1 killed at 25 %
  read back              612,345  n1, by itself
  read back              612,345  n3, linearizable
  on disk                85.1 MB  n1
";
        assert_eq!(summary().to_string(), expected);
        assert!(summary().is_flawless());
    }

    #[test]
    fn anything_lost_wrong_refused_or_not_looked_for_is_a_flaw() {
        let flaw = |spoil: fn(&mut Summary)| {
            let mut spoiled = summary();
            spoil(&mut spoiled);
            assert!(!spoiled.is_flawless(), "{spoiled:?}");
        };
        flaw(|summary| summary.read_back[1].findings.lost = 1);
        flaw(|summary| summary.read_back[0].findings.wrong = 1);
        flaw(|summary| summary.refused.0 = 1);
        flaw(|summary| summary.read_back[0].findings.found -= 1);
        flaw(|summary| summary.read_back.clear());
    }

    #[test]
    fn numbers_are_grouped() {
        assert_eq!(grouped(0), "0");
        assert_eq!(grouped(999), "999");
        assert_eq!(grouped(1_234_567), "1,234,567");
    }
}
