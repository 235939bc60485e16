//! The scenario encoded in a link: node count, seed, the visitor's timed actions, the playback
//! position and the code version.
//!
//! `5.7` is a group of five with seed 7. In `5.7~8000x1~9500w~20000s1` node 1 crashes after 800 ms, a client writes 150 ms later,
//! and node 1 starts again. Times are tenths of a millisecond. `5.7~8000x1@9000!3f9ac1` shows the moment after 900 ms, and was
//! made with the code whose [version](crate::version) is 3f9ac1.

use core::fmt;

use simulator::scenario::Scenario;

use crate::action::{Deed, NODES_MAX};

/// What the nodes of a group run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Kind {
    /// `raft-core`.
    #[default]
    Raft,
    /// `raft-core`, over links whose frames hold one command.
    Narrow,
    /// `paxos-core`.
    Paxos,
    /// No live protocol: a simulator scenario is played back.
    Told,
}

impl Kind {
    /// Every kind, with its prefix in a link.
    const ALL: [(&'static str, Kind); 4] = [
        ("t", Kind::Told),
        ("p", Kind::Paxos),
        ("n", Kind::Narrow),
        // The empty prefix matches every link, so it comes last.
        ("", Kind::Raft),
    ];
}

/// A scenario: everything that determines a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Story {
    /// What the nodes run.
    pub kind: Kind,
    /// How many nodes.
    pub nodes: usize,
    /// The seed of all random choices.
    pub seed: u64,
    /// The actions, with their times in tenths of a millisecond.
    pub deeds: Vec<(u64, Deed)>,
    /// The scenario's text for [`Kind::Told`], and otherwise empty.
    pub text: String,
}

impl Default for Story {
    fn default() -> Self {
        Story {
            kind: Kind::Raft,
            nodes: 5,
            seed: 1,
            deeds: Vec::new(),
            text: String::new(),
        }
    }
}

impl Story {
    /// Parses a scenario, skipping any invalid parts.
    pub fn parse(text: &str) -> Story {
        let strip = |(letter, kind)| Some((kind, text.strip_prefix(letter)?));
        let (kind, rest) = Kind::ALL.into_iter().find_map(strip).unwrap_or_default();
        let mut story = Story {
            kind,
            ..Story::default()
        };
        if story.kind == Kind::Told {
            story.text = decoded(rest);
            let read = Scenario::parse(&story.text);
            story.nodes = read.map_or(3, |scenario| scenario.knobs.hosts);
            return story;
        }
        let mut parts = rest.split('~');
        let mut head = parts.next().unwrap_or_default().split('.');
        if let Some(nodes) = head.next().and_then(|word| word.parse().ok()) {
            // The members of a larger group do not fit into a narrow frame.
            let most = if story.kind == Kind::Narrow {
                5
            } else {
                NODES_MAX
            };
            story.nodes = usize::clamp(nodes, 3, most);
        }
        if let Some(seed) = head.next().and_then(|word| word.parse().ok()) {
            story.seed = seed;
        }
        for part in parts {
            let letter = part.find(|char: char| char.is_ascii_alphabetic());
            let (time, deed) = part.split_at(letter.unwrap_or(part.len()));
            let deed = Deed::parse(deed, story.nodes);
            if let (Ok(time), Some(deed)) = (time.parse(), deed) {
                story.deeds.push((time, deed));
            }
        }
        story.deeds.sort_by_key(|(time, _)| *time);
        story
    }
}

impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let letter = Kind::ALL.iter().find(|(_, kind)| *kind == self.kind);
        let letter = letter.map_or("", |(letter, _)| letter);
        if self.kind == Kind::Told {
            return write!(f, "{letter}{}", encoded(&self.text));
        }
        write!(f, "{letter}{}.{}", self.nodes, self.seed)?;
        for (time, deed) in &self.deeds {
            write!(f, "~{time}{deed}")?;
        }
        Ok(())
    }
}

/// Escapes text for a URL. Bytes that are not alphanumeric are written in hexadecimal.
fn encoded(text: &str) -> String {
    let bytes = text.bytes().map(|byte| match byte {
        byte if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        byte => format!("%{byte:02X}"),
    });
    bytes.collect()
}

/// The text of it. What is no byte stays as it is.
fn decoded(text: &str) -> String {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let digits = after.get(..2).filter(|_| *first == b'%');
        let digits = digits.and_then(|digits| core::str::from_utf8(digits).ok());
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(byte.unwrap_or(*first));
        rest = if byte.is_some() { &after[2..] } else { after };
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// A scenario, the playback position, and the version of the code that made the link.
#[derive(Debug)]
pub(crate) struct Link<'a> {
    pub(crate) story: Story,
    pub(crate) at: u64,
    pub(crate) version: Option<&'a str>,
}

impl<'a> Link<'a> {
    pub(crate) fn parse(text: &'a str) -> Self {
        let (text, version) = match text.split_once('!') {
            Some((text, version)) => (text, Some(version)),
            None => (text, None),
        };
        let (story, at) = text.split_once('@').unwrap_or((text, "0"));
        Link {
            story: Story::parse(story),
            at: at.parse().unwrap_or(0),
            version,
        }
    }
}
