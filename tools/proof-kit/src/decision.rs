//! The events of a simulation. Each is called a [`Decision`], because the RNG, the model checker, a
//! recorded trace or a Byzantine node has chosen it. [`World`](crate::World), the simulated
//! cluster, carries them out one at a time.
//!
//! In a trace, each event is one line of text, such as `crash 2 1`. `Display` writes that line, and
//! `FromStr` parses it.
//!
//! Rarer faults, such as a wiped disk or a clock jump, are an [`Injection`]. They have no variant
//! of their own: [`Injection::at`] encodes them as a [`Decision::Lie`] without a sender.

use core::fmt;
use core::str::FromStr;

use serde::{Serialize, de::DeserializeOwned};

use crate::disk::Fate;
use crate::injection::{Injection, hex};

/// Identifies a packet in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Which {
    /// The packet in this slot of the simulated network.
    Place(u32),
    /// The oldest packet on this link with this description, or else the newest of the same kind
    /// (its first word). The fallback lets a trace continue after lines were removed.
    Named {
        /// The node that sent the packet.
        from: usize,
        /// The node that the packet is addressed to.
        to: usize,
        /// The packet's description, from [`Process::words`](crate::Process::words).
        words: String,
    },
}

/// A set of nodes, as a bit mask.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Members(pub u64);

/// One event of a simulation. `W` is the type of a client request. Unless a variant says otherwise,
/// its first `usize` is the id of the node at which it happens.
#[derive(Clone, PartialEq, Debug)]
pub enum Decision<W> {
    /// A packet arrives. If the flag is true, a duplicate stays in flight.
    Deliver(Which, bool),
    /// A packet is lost.
    Lose(Which),
    /// A node's timer fires.
    Wake(usize),
    /// The node's driver stops polling it until the next `Serve`.
    Idle(usize),
    /// The node's driver resumes, and does all pending work.
    Serve(usize),
    /// The node's driver does one task of this kind; see
    /// [`Process::do_chore`](crate::Process::do_chore).
    ServeOnce(usize, u8),
    /// The node's oldest pending write to this file completes, with this outcome.
    Written(usize, u8, Fate),
    /// A node crashes. The given number of its oldest pending writes survive.
    Crash(usize, usize),
    /// A node restarts.
    Start(usize),
    /// A client or an operator sends a request to a node.
    Ask(usize, W),
    /// A forged packet arrives: claimed sender, receiver and bytes.
    Lie(usize, usize, Vec<u8>),
    /// Cuts the links from the first set of nodes to the second.
    Cut(Members, Members),
    /// Heals the links from the first set of nodes to the second.
    Mend(Members, Members),
    /// Sets the drift of a node's clock, in ppm.
    Rate(usize, i64),
    /// Begins the recovery phase, in which no more faults are injected, and heals all links. Links
    /// that are cut later stay cut.
    Calm,
}

impl<W> Decision<W> {
    /// The highest node id that the event names.
    pub(crate) fn highest_node(&self) -> Option<usize> {
        match self.injection() {
            Some((node, Injection::Foreign(from, _))) => return Some(node.max(from)),
            Some((node, _)) => return Some(node),
            None => {}
        }

        match self {
            Decision::Deliver(which, _) | Decision::Lose(which) => match which {
                Which::Named { from, to, .. } => Some(*from.max(to)),
                Which::Place(_) => None,
            },
            Decision::Wake(node)
            | Decision::Idle(node)
            | Decision::Serve(node)
            | Decision::ServeOnce(node, _)
            | Decision::Written(node, ..)
            | Decision::Crash(node, _)
            | Decision::Start(node)
            | Decision::Ask(node, _)
            | Decision::Lie(_, node, _)
            | Decision::Rate(node, _) => Some(*node),
            Decision::Cut(from, to) | Decision::Mend(from, to) => {
                Members(from.0 | to.0).iter().last()
            }
            Decision::Calm => None,
        }
    }
}

impl Members {
    /// The set that has only `member`.
    pub const fn one(member: usize) -> Self {
        Members(1 << member)
    }

    /// The members `0..count`.
    pub const fn first(count: usize) -> Self {
        Members(if count >= 64 {
            u64::MAX
        } else {
            (1 << count) - 1
        })
    }

    /// Whether the set contains `member`.
    pub const fn contains(self, member: usize) -> bool {
        member < 64 && self.0 >> member & 1 == 1
    }

    /// The members, in ascending order.
    pub fn iter(self) -> impl Iterator<Item = usize> {
        (0..64).filter(move |member| self.contains(*member))
    }
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<String> = self.iter().map(|member| member.to_string()).collect();
        f.write_str(&numbers.join(","))
    }
}

impl FromStr for Members {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut members = Members::default();
        for word in text.split(',') {
            members.0 |= 1 << parse_node(word)?;
        }
        Ok(members)
    }
}

/// Parses a node id.
fn parse_node(word: &str) -> Result<usize, String> {
    let number = word.trim().parse().ok().filter(|number| *number < 64);
    number.ok_or_else(|| format!("`{word}` is not a member: they are numbered from 0"))
}

impl fmt::Display for Which {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Which::Place(place) => write!(f, "#{place}"),
            Which::Named { from, to, words } => write!(f, "{from}>{to} {words}"),
        }
    }
}

/// Formats the event as a line of a trace.
impl<W: Serialize> fmt::Display for Decision<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((node, injection)) = self.injection() {
            return f.write_str(&injection.line(node));
        }
        match self {
            Decision::Deliver(which, false) => write!(f, "deliver {which}"),
            Decision::Deliver(which, true) => write!(f, "repeat {which}"),
            Decision::Lose(which) => write!(f, "lose {which}"),
            Decision::Wake(me) => write!(f, "wake {me}"),
            Decision::Idle(me) => write!(f, "idle {me}"),
            Decision::Serve(me) => write!(f, "serve {me}"),
            Decision::ServeOnce(me, chore) => write!(f, "serve-once {me} {chore}"),
            Decision::Written(me, file, fate) => {
                let word = Fate::ALL.iter().find(|(_, known)| known == fate);
                write!(
                    f,
                    "written {me} {file} {}",
                    word.map_or("", |(word, _)| word)
                )
            }
            Decision::Crash(me, kept) => write!(f, "crash {me} {kept}"),
            Decision::Start(me) => write!(f, "start {me}"),
            Decision::Ask(me, wish) => {
                let wish = ron::to_string(wish).map_err(|_| fmt::Error)?;
                write!(f, "ask {me} {wish}")
            }
            Decision::Lie(from, to, bytes) => write!(f, "lie {from}>{to} {}", hex(bytes)),
            Decision::Cut(from, to) => write!(f, "cut {from}>{to}"),
            Decision::Mend(from, to) => write!(f, "mend {from}>{to}"),
            Decision::Rate(me, rate) => write!(f, "clock {me} {rate:+}"),
            Decision::Calm => f.write_str("calm"),
        }
    }
}

impl<W: DeserializeOwned> FromStr for Decision<W> {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let (verb, rest) = first_word(line);
        let (first, second) = first_word(rest);

        // Parsers for the arguments that several events share. This one reads `FROM>TO` with two
        // nodes, and also returns the text after it.
        let parse_link = || {
            let (from, rest) = split_link(rest)?;
            let (to, more) = first_word(rest);
            Ok::<_, String>((parse_node(from)?, parse_node(to)?, more))
        };
        // `FROM>TO`, followed by the description of a packet.
        let parse_packet = || {
            let (from, to, words) = parse_link()?;
            let words = words.to_owned();
            Ok::<_, String>(Which::Named { from, to, words })
        };
        // `FROM>TO` with two sets of nodes.
        let links = || {
            let (from, to) = split_link(rest)?;
            Ok::<_, String>((from.parse()?, to.parse()?))
        };
        // A node, with nothing after it.
        let only_node = || match second {
            "" => parse_node(first),
            more => Err(format!(
                "`{more}`: `{verb}` takes a member and nothing else"
            )),
        };

        Ok(match verb.to_ascii_lowercase().as_str() {
            "deliver" => Decision::Deliver(parse_packet()?, false),
            "repeat" => Decision::Deliver(parse_packet()?, true),
            "lose" => Decision::Lose(parse_packet()?),
            "wake" => Decision::Wake(only_node()?),
            "idle" => Decision::Idle(only_node()?),
            "serve" => Decision::Serve(only_node()?),
            "serve-once" => {
                let chore = if second.is_empty() { "0" } else { second };
                let wrong = |_| format!("`{chore}`: tasks are numbered from 0");
                Decision::ServeOnce(parse_node(first)?, chore.parse().map_err(wrong)?)
            }
            "written" => {
                // Only the node is required. The file defaults to 0, the outcome to `stored`.
                let (file, fate) = match first_word(second) {
                    (file, fate) if file.starts_with(|ch: char| ch.is_ascii_digit()) => {
                        let file = file.parse();
                        (file.map_err(|_| "files are numbered from 0 to 255")?, fate)
                    }
                    _ => (0, second),
                };
                let fate = if fate.is_empty() { "stored" } else { fate };
                let mut fates = Fate::ALL.iter();
                let known = fates.find(|(known, _)| known.eq_ignore_ascii_case(fate));
                let wrong = || format!("`{fate}`: a write is stored, failed or failed-yet-stored");
                Decision::Written(parse_node(first)?, file, known.ok_or_else(wrong)?.1)
            }
            "crash" => {
                let kept = if second.is_empty() { "0" } else { second };
                let wrong = |_| format!("`{kept}`: a whole number says how many writes are kept");
                Decision::Crash(parse_node(first)?, kept.parse().map_err(wrong)?)
            }
            "start" => Decision::Start(only_node()?),
            "ask" => {
                let wish = if second.is_empty() { "()" } else { second };
                let wrong = |error| format!("`{wish}` cannot be asked: {error}");
                Decision::Ask(parse_node(first)?, ron::from_str(wish).map_err(wrong)?)
            }
            "lie" => {
                let (from, to, word) = parse_link()?;
                Decision::Lie(from, to, parse_hex(word)?)
            }
            "cut" => {
                let (from, to) = links()?;
                Decision::Cut(from, to)
            }
            "mend" => {
                let (from, to) = links()?;
                Decision::Mend(from, to)
            }
            "clock" => {
                let wrong = |_| format!("`{second}` is not a drift in ppm, such as +50000");
                Decision::Rate(parse_node(first)?, second.parse().map_err(wrong)?)
            }
            "calm" if rest.is_empty() => Decision::Calm,
            "damage" => {
                let wrong = |_| format!("`{second}`: records are numbered from 0");
                Injection::Damage(second.parse().map_err(wrong)?).at(parse_node(first)?)
            }
            "clock-jump" => {
                let wrong = |_| format!("`{second}`: a clock jumps by whole seconds");
                Injection::ClockJump(second.parse().map_err(wrong)?).at(parse_node(first)?)
            }
            "foreign" => {
                let (from, to, word) = parse_link()?;
                Injection::Foreign(from, parse_hex(word)?).at(to)
            }
            // The remaining events are injected faults whose only argument is a node.
            verb => match Injection::PLAIN.iter().find(|(known, _)| *known == verb) {
                Some((_, injection)) => injection.at(only_node()?),
                None => return Err(format!("`{line}`: the events are {VERBS}")),
            },
        })
    }
}

/// The first words of all events, for the error message about an unknown one.
const VERBS: &str = "deliver, repeat, lose, wake, idle, serve, serve-once, written, crash, start, ask, lie, cut, mend, clock, calm, \
    start-late, wipe, back-up, restore, hang, resume, damage, duplicate, swap, foreign, clock-jump, overload, \
    slow-member and slowdown";

/// Splits a line into its first word and the rest.
pub(crate) fn first_word(line: &str) -> (&str, &str) {
    let line = line.trim();
    let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    (word, rest.trim_start())
}

/// Splits `FROM>TO` at the arrow.
fn split_link(words: &str) -> Result<(&str, &str), String> {
    let link = words.split_once('>');
    link.ok_or_else(|| format!("`{words}` names no link: it is written FROM>TO"))
}

/// Parses hexadecimal bytes.
fn parse_hex(word: &str) -> Result<Vec<u8>, String> {
    let digit = |digit: u8| char::from(digit).to_digit(16);
    let byte = |pair: &[u8]| match *pair {
        [high, low] => u8::try_from(digit(high)? << 4 | digit(low)?).ok(),
        _ => None,
    };
    let bytes: Option<Vec<u8>> = word.as_bytes().chunks(2).map(byte).collect();
    bytes.ok_or_else(|| format!("`{word}` is not hexadecimal: write two digits for each byte"))
}
