//! The file `identity`, which records the program, cluster and node that own a directory.
//!
//! A node checks it at each start, so that it cannot run on another node's data. The peer handshake
//! sends the same `Identity`. The file has a checksum (see `crate::file`), and the lines `program
//! NAME`, `cluster HEX` or `cluster none`, `node DECIMAL` and `incarnation HEX`.

use std::fmt;

pub use quorum::ClusterId;
use quorum::NodeId;

use crate::{Directory, Error, file};

const FILE: &str = "identity";

/// A node's identity, which is stored on its disk and sent in every handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The kind of program, such as `kv`: 1 to 32 ASCII alphanumeric characters and hyphens.
    pub program: String,
    /// `None` until the node has created or joined a cluster.
    pub cluster: Option<ClusterId>,
    /// The node's id in its cluster.
    pub node: NodeId,
    /// Chosen at random when the directory is created. It distinguishes a wiped node from the
    /// earlier node with the same id.
    pub incarnation: u64,
}

impl Identity {
    /// The identity of a node with an empty directory: a random incarnation, and no cluster.
    ///
    /// # Errors
    ///
    /// As [`random`](crate::random).
    pub fn new(program: &str, node: NodeId) -> Result<Self, Error> {
        Ok(Self {
            program: program.to_owned(),
            cluster: None,
            node,
            incarnation: crate::random()?,
        })
    }

    /// Returns the directory's identity, after [checking](Self::check) it against `self`.
    ///
    /// If the directory has no identity, `self` is stored. If the stored identity has no cluster
    /// yet, it gets the cluster of `self`.
    ///
    /// # Errors
    ///
    /// The directory belongs to another program, cluster or node, or the file cannot be used.
    pub fn open(self, directory: &mut dyn Directory) -> Result<Self, Error> {
        match Self::load(directory)? {
            Some(mut stored) => {
                stored.check(&self)?;
                if stored.cluster.is_none() && self.cluster.is_some() {
                    stored.cluster = self.cluster;
                    stored.store(directory)?;
                }
                Ok(stored)
            }
            None => self.store(directory).map(|()| self),
        }
    }

    /// Checks this stored identity against `wanted`, which the caller was configured with. The
    /// incarnations are not compared, and the clusters only if both are known.
    ///
    /// # Errors
    ///
    /// [`Error::Foreign`], with both names.
    pub fn check(&self, wanted: &Self) -> Result<(), Error> {
        let clusters = self.cluster.zip(wanted.cluster);
        let is_same_cluster = clusters.is_none_or(|(found, wanted)| found == wanted);
        if self.program == wanted.program && self.node == wanted.node && is_same_cluster {
            return Ok(());
        }
        Err(Error::Foreign {
            found: self.to_string(),
            wanted: wanted.to_string(),
        })
    }

    /// The identity in a directory, if it has one.
    ///
    /// # Errors
    ///
    /// The file cannot be read, is damaged, or has a newer format.
    pub fn load(directory: &mut dyn Directory) -> Result<Option<Self>, Error> {
        let damaged = || Error::damaged(FILE, 0, "a line is missing or wrong");
        let stored = file::load(directory, FILE)?;
        let parsed = stored.map(|bytes| Self::parse(&bytes).ok_or_else(damaged));
        parsed.transpose()
    }

    /// Stores the identity atomically and durably.
    ///
    /// # Errors
    ///
    /// The disk is full or failed, or the name of the program is not valid.
    pub fn store(&self, directory: &mut dyn Directory) -> Result<(), Error> {
        check_program(&self.program)?;
        let cluster = self.cluster.map_or("none".to_owned(), |id| id.to_string());
        let text = format!(
            "program {}\ncluster {cluster}\nnode {}\nincarnation {:x}\n",
            self.program,
            self.node.value(),
            self.incarnation
        );
        file::store(directory, FILE, text.as_bytes())
    }

    /// Parses the lines that `store` writes. Returns `None` if one is missing or malformed.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut lines = str::from_utf8(bytes).ok()?.lines();
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ');
        let program = field("program")?.to_owned();
        check_program(&program).ok()?;
        let cluster = match field("cluster")? {
            "none" => None,
            digits => Some(ClusterId::new(u64::from_str_radix(digits, 16).ok()?)),
        };
        Some(Self {
            program,
            cluster,
            node: NodeId::new(field("node")?.parse().ok()?),
            incarnation: u64::from_str_radix(field("incarnation")?, 16).ok()?,
        })
    }
}

/// Checks the name of a program, which has to fit into the identity file and the handshake.
pub(crate) fn check_program(name: &str) -> Result<(), Error> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if (1..=32).contains(&name.len()) && name.bytes().all(is_plain) {
        Ok(())
    } else {
        Err(Error::Misuse(
            "the name of a program has 1 to 32 ASCII letters, digits and hyphens",
        ))
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} node {}", self.program, self.node.value())?;
        match self.cluster {
            Some(cluster) => write!(f, " of cluster {cluster}"),
            None => Ok(()),
        }
    }
}
