//! What a node is made with: its id, where it listens, and where others reach it.
//!
//! The journal keeps what every release reads: the id and two addresses to listen at. What came later stands in a text
//! beside it: where the node was moved to, and the names or addresses that it announces, if others do not reach it
//! where it listens.

use core::net::SocketAddr;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use anyhow::{Context, anyhow, bail};
use quorum::NodeId;
use raft_core::Config;

use crate::base::endpoint::Endpoint;
use crate::base::protection::Protection;
use crate::base::watch;
use crate::io::storage::notes;
use crate::io::transport::FRAME_BYTES_MAX;

/// The file in the data directory.
pub(crate) const FILE_NAME: &str = "addresses";

/// By what the group of a node agrees, and what such a node was made with besides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Raft,
    Paxos { group: u64, life: u32 },
}

/// What a node is made with. Its id is for good.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Its id in the group.
    pub id: u64,
    /// Where it serves clients.
    pub listen: SocketAddr,
    /// Where it listens for other nodes.
    pub peer_listen: SocketAddr,
    /// Where clients reach it, if not there.
    pub announce: Option<Endpoint>,
    /// Where other nodes reach it, if not there.
    pub peer_announce: Option<Endpoint>,
    /// The operator has said where it is to be reached since it was made, or other than by where it listens.
    pub is_moved: bool,
}

/// What is to be different from now on.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// Where it serves clients.
    pub listen: Option<SocketAddr>,
    /// Where it listens for other nodes.
    pub peer_listen: Option<SocketAddr>,
    /// Where clients reach it.
    pub announce: Option<Endpoint>,
    /// Where other nodes reach it.
    pub peer_announce: Option<Endpoint>,
}

impl Changes {
    /// Whether nothing is.
    pub fn is_empty(&self) -> bool {
        let Self {
            listen,
            peer_listen,
            announce,
            peer_announce,
        } = self;
        listen.is_none() && peer_listen.is_none() && announce.is_none() && peer_announce.is_none()
    }
}

impl Settings {
    /// Where clients reach it.
    pub fn client(&self) -> String {
        let announced = self.announce.as_ref().map(Endpoint::to_string);
        announced.unwrap_or_else(|| self.listen.to_string())
    }

    /// Where other nodes reach it.
    pub fn peer(&self) -> String {
        let announced = self.peer_announce.as_ref().map(Endpoint::to_string);
        announced.unwrap_or_else(|| self.peer_listen.to_string())
    }

    /// Makes sure that nobody exposes a node without wanting to, and that others can reach it.
    ///
    /// # Errors
    /// What is wrong with which address.
    pub fn check(&self, protection: &Protection) -> anyhow::Result<()> {
        for (name, address, announced) in [
            ("listen", self.listen, &self.announce),
            ("peer-listen", self.peer_listen, &self.peer_announce),
        ] {
            let announce = name.replace("listen", "announce");
            let is_vague = address.ip().is_unspecified() && announced.is_none();
            if is_vague || address.port() == 0 {
                bail!(
                    "--{name} {address}: name the address and port that others reach this node at, here or with \
                     --{announce}"
                );
            }
            if let Some(open) = announced.as_ref().filter(|announced| announced.is_open()) {
                bail!("--{announce} {open}: name the host and port that others reach this node at");
            }
            protection.check(&format!("--{name}"), address)?;
        }
        if self.listen == self.peer_listen {
            bail!("--listen and --peer-listen are the same address");
        }
        Ok(())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let (id, listen, peer_listen) = (self.id, self.listen, self.peer_listen);
        format!("{id} {listen} {peer_listen}").into_bytes()
    }

    /// The same for a member of a group that agrees by Paxos: of which group, and which life of its id.
    pub(crate) fn encode_for_paxos(&self, group: u64, life: u32) -> Vec<u8> {
        let mut words = self.encode();
        words.extend_from_slice(format!(" paxos {group} {life}").as_bytes());
        words
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<(Self, Kind)> {
        let mut words = core::str::from_utf8(bytes).ok()?.split(' ');
        let settings = Self {
            id: words.next()?.parse().ok()?,
            listen: words.next()?.parse().ok()?,
            peer_listen: words.next()?.parse().ok()?,
            announce: None,
            peer_announce: None,
            is_moved: false,
        };
        let kind = match words.next() {
            None => Kind::Raft,
            Some("paxos") => Kind::Paxos {
                group: words.next()?.parse().ok()?,
                life: words.next()?.parse().ok()?,
            },
            Some(_) => return None,
        };
        words.next().is_none().then_some((settings, kind))
    }

    /// What stands beside the journal in this directory, if anything does, counts.
    pub(crate) fn amend(&mut self, directory: &Path) -> anyhow::Result<()> {
        let shown = directory.join(FILE_NAME);
        let text = notes::read(directory, FILE_NAME);
        let text = text.with_context(|| format!("cannot read {}", shown.display()))?;
        if !text.is_empty() {
            let read = self.read(text.trim_end());
            read.ok_or_else(|| anyhow!("{} makes no sense", shown.display()))?;
            self.is_moved = true;
        }
        Ok(())
    }

    fn read(&mut self, text: &str) -> Option<()> {
        let mut words = text.split(' ');
        self.listen = words.next()?.parse().ok()?;
        self.peer_listen = words.next()?.parse().ok()?;
        for announced in [&mut self.announce, &mut self.peer_announce] {
            *announced = match words.next()? {
                "-" => None,
                endpoint => Some(endpoint.parse().ok()?),
            };
        }
        words.next().is_none().then_some(())
    }

    /// Notes in this directory what the journal does not say, or what has changed since it was made.
    ///
    /// # Errors
    /// What the file system says.
    pub(crate) fn note(&self, directory: &Path) -> anyhow::Result<()> {
        let word = |endpoint: &Option<Endpoint>| match endpoint {
            Some(endpoint) => endpoint.to_string(),
            None => "-".to_owned(),
        };
        let (listen, peer_listen) = (self.listen, self.peer_listen);
        let (client, peer) = (word(&self.announce), word(&self.peer_announce));
        let text = format!("{listen} {peer_listen} {client} {peer}\n");
        let shown = directory.join(FILE_NAME);
        let written = notes::write(directory, FILE_NAME, &text);
        written.with_context(|| format!("cannot write {}", shown.display()))
    }

    /// Notes it if the journal does not say all of it.
    ///
    /// # Errors
    /// What the file system says.
    pub(crate) fn note_announced(&self, directory: &Path) -> anyhow::Result<()> {
        match (&self.announce, &self.peer_announce) {
            (None, None) => Ok(()),
            _ => self.note(directory),
        }
    }

    /// The same with some changes.
    pub(crate) fn with(&self, changes: &Changes) -> Self {
        Self {
            id: self.id,
            listen: changes.listen.unwrap_or(self.listen),
            peer_listen: changes.peer_listen.unwrap_or(self.peer_listen),
            announce: changes.announce.clone().or_else(|| self.announce.clone()),
            peer_announce: changes
                .peer_announce
                .clone()
                .or_else(|| self.peer_announce.clone()),
            is_moved: self.is_moved,
        }
    }

    pub(crate) fn config(&self, drift: Option<u32>) -> anyhow::Result<Config> {
        // Every release holds as many members and has frames as long. Only windows differ.
        let builder = Config::builder(NodeId::new(self.id)).members_alike();
        let mut builder = builder.frame_bytes_max(FRAME_BYTES_MAX);
        if let Some(drift) = fit_for_leases(drift)? {
            builder = builder.lease(drift);
        }
        Ok(builder.build()?)
    }
}

/// The drift that the operator has declared, if this machine's clock allows for leases.
pub(crate) fn fit_for_leases(drift: Option<u32>) -> anyhow::Result<Option<u32>> {
    if drift.is_some() && !watch::IS_FIT_FOR_LEASES {
        bail!("--lease-drift needs a clock that goes on while the machine is suspended");
    }
    Ok(drift)
}

/// A number that differs at every start.
pub(crate) fn seed() -> u64 {
    RandomState::new().hash_one(std::process::id())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_stand_beside_what_every_release_reads_and_count() {
        let root = tempfile::tempdir().unwrap();
        let settings = |text: &str| Settings::decode(text.as_bytes()).unwrap().0;
        let made = settings("1 127.0.0.1:1 127.0.0.1:2");
        let mut read = made.clone();
        read.amend(root.path()).unwrap();
        assert_eq!(read, made);
        let changes = Changes {
            listen: Some("0.0.0.0:7".parse().unwrap()),
            announce: Some("n1.example:70".parse().unwrap()),
            ..Changes::default()
        };
        let moved = made.with(&changes);
        moved.note(root.path()).unwrap();
        read.amend(root.path()).unwrap();
        assert!(read.is_moved);
        assert_eq!(
            read,
            Settings {
                is_moved: true,
                ..moved
            }
        );
        assert_eq!(
            (read.client(), read.peer()),
            ("n1.example:70".into(), "127.0.0.1:2".into())
        );
        notes::write(root.path(), FILE_NAME, "127.0.0.1:1 127.0.0.1:2 -").unwrap();
        assert!(read.amend(root.path()).is_err());
    }

    #[test]
    fn others_have_to_be_told_where_to_come() {
        let open = Protection {
            trust: crate::base::protection::Trust::Network,
            ..Protection::default()
        };
        let mut settings = Settings::decode(b"1 0.0.0.0:1 127.0.0.1:2").unwrap().0;
        let said = settings.check(&open).unwrap_err().to_string();
        assert!(
            said.contains("--listen 0.0.0.0:1") && said.contains("--announce"),
            "{said}"
        );
        settings.announce = Some("0.0.0.0:1".parse().unwrap());
        let said = settings.check(&open).unwrap_err().to_string();
        assert!(said.starts_with("--announce 0.0.0.0:1"), "{said}");
        settings.announce = Some("n1:1".parse().unwrap());
        settings.check(&open).unwrap();
        assert!(
            settings.check(&Protection::default()).is_err(),
            "it is exposed"
        );
    }
}
