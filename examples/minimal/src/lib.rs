//! The parts around the minimal node: the state machine, the command line and the addresses.

use std::collections::VecDeque;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use raft_driver::{Entry, Sink, Source, State};

/// The number of lines that the state keeps, and so that a new member sees.
const LINES_MAX: usize = 100;

/// The latest lines. Each node prints every line that was agreed on.
#[derive(Clone, Default)]
pub struct Lines(VecDeque<String>);

impl State for Lines {
    type Answer = ();

    fn apply(&mut self, command: &Entry<'_>) {
        let line = String::from_utf8_lossy(command.payload);
        println!("{} {line}", command.id.index);
        self.0.push_back(line.into());
        let old = self.0.len().saturating_sub(LINES_MAX);
        self.0.drain(..old);
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.value(&self.0);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.value().map(Lines)
    }
}

/// The parsed command line.
#[derive(Debug)]
pub struct Arguments {
    /// The node's id.
    pub id: u64,
    /// The initial members, or those that a joining node knows.
    pub members: Vec<u64>,
    /// Where the node stores its state.
    pub path: PathBuf,
}

impl Arguments {
    /// Parses the arguments. `ID` alone bootstraps a group of the nodes 1, 2 and 3. Otherwise
    /// `ID found` bootstraps a group, `ID join` joins it, and `ID run` restarts a node.
    ///
    /// # Errors
    ///
    /// A wrong command line, or a directory that cannot be made.
    pub fn read(mut words: impl Iterator<Item = String>) -> Result<Self, Box<dyn Error>> {
        let usage = "usage: ID | ID found | ID join | ID run";
        let id = words.next().ok_or(usage)?;
        let id = id.parse().map_err(|_| usage)?;
        let members = match words.next().as_deref() {
            None => vec![1, 2, 3],
            Some("found") => vec![id],
            Some("join" | "run") => (1..=5).filter(|other| *other != id).collect(),
            Some(_) => Err(usage)?,
        };
        let path = PathBuf::from(format!("node-{id}"));
        adopt(&path)?;
        Ok(Arguments { id, members, path })
    }
}

/// Nodes of the first release have a journal and no directory.
fn adopt(path: &Path) -> std::io::Result<()> {
    let old = path.with_extension("journal");
    if old.exists() && !path.exists() {
        fs::create_dir_all(path)?;
        fs::rename(old, path.join("journal"))?;
    }
    Ok(())
}

/// Every node lives on loopback, at port 7000 plus its id.
pub fn address(id: u64) -> String {
    format!("127.0.0.1:{}", 7000 + id)
}
