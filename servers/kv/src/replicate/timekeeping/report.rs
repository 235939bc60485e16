//! The frame in which a node tells its peers the time. A later release may append fields.
//!
//! ```text
//! ff ff ff fd | source's term u64, or 0 | source's id u64 | time i64 | wall clock i64 | offset i64
//! ```
//!
//! The numbers are little-endian. The offset is in milliseconds, and the times in microseconds.

use crate::io::transport::Links;

/// No other frame begins like this.
pub(super) const PREFIX: [u8; 4] = [0xff, 0xff, 0xff, 0xfd];
/// The latest time, in about 36,000 years. Sums of a few such times cannot overflow.
pub(super) const MICROS_MAX: i64 = 1 << 60;

/// A leader whose clock is the group's time. Later leaders are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub(super) term: u64,
    /// Two Paxos leaders can have one term, and then the higher id has the higher ballot.
    pub(super) node: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) source: Option<Source>,
    /// A lower bound on the time of `source`.
    pub(super) time: i64,
    /// The sender's wall clock.
    pub(super) wall: i64,
    /// How far the group's time is ahead of the majority's wall clocks.
    pub(super) ahead: i64,
}

impl Report {
    pub(super) fn send(self, links: &Links) {
        let fields = self.encode();
        for (_, link) in links.iter().filter(|(_, link)| link.is_connected()) {
            link.push_urgent(&[&PREFIX, fields.as_flattened()]);
        }
    }

    fn encode(self) -> [[u8; 8]; 5] {
        let Source { term, node } = self.source.unwrap_or(Source { term: 0, node: 0 });
        [
            term.cast_signed(),
            node.cast_signed(),
            self.time,
            self.wall,
            self.ahead,
        ]
        .map(i64::to_le_bytes)
    }

    /// Decodes what follows the prefix, or returns `None` if it is damaged.
    pub(super) fn decode(body: &[u8]) -> Option<Self> {
        let fields = body.as_chunks().0.first_chunk()?;
        let [term, node, time, wall, ahead] = fields.map(i64::from_le_bytes);
        let source = (term != 0).then_some(Source {
            term: term.cast_unsigned(),
            node: node.cast_unsigned(),
        });
        let times = [time, wall, ahead.saturating_abs().saturating_mul(1000)];
        let is_valid = times.iter().all(|time| (0..=MICROS_MAX).contains(time));
        is_valid.then_some(Self {
            source,
            time,
            wall,
            ahead,
        })
    }
}

#[test]
fn a_report_keeps_its_bytes_and_a_damaged_one_is_refused() {
    let fixture = b"\x07\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\
        \x03\x04\0\0\0\0\0\0\xfe\xff\xff\xff\xff\xff\xff\xff";
    let report = Report {
        source: Some(Source { term: 7, node: 2 }),
        time: 0x201,
        wall: 0x403,
        ahead: -2,
    };
    assert_eq!(report.encode().as_flattened(), fixture);
    assert_eq!(
        Report::decode(&[&fixture[..], b"more"].concat()),
        Some(report)
    );
    assert!((0..fixture.len()).all(|end| Report::decode(&fixture[..end]).is_none()));
    assert_eq!(Report::decode(&[0x7f; 40]), None);
}
