//! The choice between Raft and Multi-Paxos.
//!
//! A group's protocol is chosen with `--protocol` when the group is created. A node that joins
//! learns it from the group. This type is unrelated to [`resp::Protocol`], the version of the
//! client protocol.

/// A group's consensus protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// [`raft_core::Raft`].
    #[default]
    Raft,
    /// [`paxos_core::multi::Multi`].
    Paxos,
}

impl Protocol {
    /// The protocol's name in settings and replies.
    pub fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Paxos => "paxos",
        }
    }

    /// The protocol with this [name](Self::name), if there is one.
    pub fn find(name: &str) -> Option<Self> {
        let all = [Self::Raft, Self::Paxos];
        all.into_iter().find(|protocol| protocol.name() == name)
    }
}

impl AsRef<str> for Protocol {
    fn as_ref(&self) -> &str {
        self.name()
    }
}

/// The option `--protocol`.
#[derive(Clone, Debug, clap::Args)]
pub struct ProtocolOption {
    /// The consensus protocol.
    #[arg(long, value_name = "raft|paxos", default_value = "raft", value_parser = parse)]
    pub protocol: Protocol,
}

fn parse(name: &str) -> Result<Protocol, &'static str> {
    Protocol::find(name).ok_or("it has to be raft or paxos")
}
