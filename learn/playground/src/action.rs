//! A visitor's actions, each encoded as one character followed by node numbers.

use core::fmt;

use simulator::Sabotage;

/// What can be broken on purpose, with the words for it.
pub(crate) const BROKEN: [(Sabotage, &str); 6] = [
    (Sabotage::None, "The injected fault is switched off."),
    (
        Sabotage::ReportsEarly,
        "From now on disks say \u{201c}stored\u{201d} before it is true.",
    ),
    (
        Sabotage::ForgetsRecord,
        "From now on the disk of a node that starts has lost its latest record.",
    ),
    (
        Sabotage::ForgesGrants,
        "From now on votes that were refused arrive as granted.",
    ),
    (
        Sabotage::ChangesCommands,
        "From now on the network changes what clients write.",
    ),
    (
        Sabotage::SkipsCommands,
        "From now on nodes skip a command now and then.",
    ),
];

/// The most nodes of a group, which have one digit each.
pub(crate) const NODES_MAX: usize = 7;

/// The label of a run's write with this number: `A` to `Z`, then `A1`.
pub(crate) fn label(number: usize) -> String {
    let letter = char::from(b'A' + (number % 26) as u8);
    match number / 26 {
        0 => letter.into(),
        round => format!("{letter}{round}"),
    }
}

/// A visitor's action. Nodes count from 0 here, and from 1 in text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Deed {
    /// `x`: a node loses power.
    Crash(usize),
    /// `s`: it restarts.
    Start(usize),
    /// `c`: the link between two nodes is cut.
    Cut(usize, usize),
    /// `m`: that link is restored.
    Mend(usize, usize),
    /// `d`: the nodes in this bit mask are partitioned from the others.
    Split(u8),
    /// `h`: all links are restored.
    Heal,
    /// `i`: a node is isolated.
    Isolate(usize),
    /// `j`: it is reconnected.
    Rejoin(usize),
    /// `p`: a node is paused for half a second.
    Pause(usize),
    /// `o`: the clock of a node jumps an hour ahead.
    Clock(usize),
    /// `w`: a client writes at a node, or at the leader.
    Write(Option<usize>),
    /// `r`: a client reads at a node, or at the leader.
    Read(Option<usize>),
    /// `k`: a node takes a snapshot and compacts its log.
    Snapshot(usize),
    /// `e`: a node is removed from the group.
    Remove(usize),
    /// `l`: the node is added to the cluster again.
    Admit(usize),
    /// `t`: leadership is transferred to this node.
    Lead(usize),
    /// `a`: starts or stops continuous client writes.
    Steady(bool),
    /// `b`: from now on the guarantee with this number is broken; 0 restores it.
    Break(usize),
}

impl Deed {
    /// Parses an action character and exactly the node numbers that it takes.
    pub(crate) fn parse(text: &str, nodes: usize) -> Option<Deed> {
        let mut chars = text.chars();
        let letter = chars.next()?;
        let digits: Option<Vec<usize>> = chars
            .map(|char| Some(char.to_digit(10)? as usize))
            .collect();
        let digits = digits?;
        let node = |place: usize| {
            let node = digits.get(place)?.checked_sub(1)?;
            (node < nodes).then_some(node)
        };
        let pair = || Some((node(0)?, node(1)?)).filter(|(a, b)| a != b);
        let anywhere = || match digits.is_empty() {
            true => Some(None),
            false => node(0).map(Some),
        };
        let deed = match letter {
            'x' => Deed::Crash(node(0)?),
            's' => Deed::Start(node(0)?),
            'c' => pair().map(|(a, b)| Deed::Cut(a, b))?,
            'm' => pair().map(|(a, b)| Deed::Mend(a, b))?,
            'd' => {
                let side = (0..digits.len()).filter_map(node);
                Deed::Split(side.fold(0, |side, node| side | 1 << node))
            }
            'h' => Deed::Heal,
            'i' => Deed::Isolate(node(0)?),
            'j' => Deed::Rejoin(node(0)?),
            'p' => Deed::Pause(node(0)?),
            'o' => Deed::Clock(node(0)?),
            'w' => Deed::Write(anywhere()?),
            'r' => Deed::Read(anywhere()?),
            'k' => Deed::Snapshot(node(0)?),
            'e' => Deed::Remove(node(0)?),
            'l' => Deed::Admit(node(0)?),
            't' => Deed::Lead(node(0)?),
            'a' => Deed::Steady(*digits.first().filter(|digit| **digit < 2)? == 1),
            'b' => Deed::Break(*digits.first().filter(|number| **number < BROKEN.len())?),
            _ => return None,
        };
        // A digit that was not used would be missing from the action's own text.
        (deed.to_string().len() == text.len()).then_some(deed)
    }
}

impl fmt::Display for Deed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut one = |letter: char, node: usize| write!(f, "{letter}{}", node + 1);
        match *self {
            Deed::Crash(node) => one('x', node),
            Deed::Start(node) => one('s', node),
            Deed::Isolate(node) => one('i', node),
            Deed::Rejoin(node) => one('j', node),
            Deed::Pause(node) => one('p', node),
            Deed::Clock(node) => one('o', node),
            Deed::Write(Some(node)) => one('w', node),
            Deed::Read(Some(node)) => one('r', node),
            Deed::Snapshot(node) => one('k', node),
            Deed::Remove(node) => one('e', node),
            Deed::Admit(node) => one('l', node),
            Deed::Lead(node) => one('t', node),
            Deed::Cut(a, b) => write!(f, "c{}{}", a + 1, b + 1),
            Deed::Mend(a, b) => write!(f, "m{}{}", a + 1, b + 1),
            Deed::Split(side) => {
                f.write_str("d")?;
                let mut nodes = (0..NODES_MAX).filter(|node| side >> node & 1 == 1);
                nodes.try_for_each(|node| write!(f, "{}", node + 1))
            }
            Deed::Heal => f.write_str("h"),
            Deed::Write(None) => f.write_str("w"),
            Deed::Read(None) => f.write_str("r"),
            Deed::Steady(is_on) => write!(f, "a{}", u8::from(is_on)),
            Deed::Break(number) => write!(f, "b{number}"),
        }
    }
}
