//! How a node is protected: by listening only locally, by TLS and authentication, or not at all.
//!
//! Any host that reaches an unprotected address can read and change everything. So a non-local
//! address is refused unless there are certificates, or the operator passes `--insecure` because
//! the network is trusted.

use core::net::SocketAddr;

use anyhow::bail;
use node_io::peer::Security;
use node_io::tls::{self, Tls};
use quorum::NodeId;
pub use server_kit::password::{Password, Removal};

use crate::base::PROGRAM;
use crate::base::tls::Files;

/// The operator's security options.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// The certificate files, if TLS is used.
    pub files: Option<Files>,
    /// Whether `--insecure` waives all protection.
    pub trust: Trust,
    /// Whether a node that has had a password may start without one.
    pub password_removal: Removal,
}

/// Whether the network is trusted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// Only this machine is trusted, so unprotected addresses must be loopback addresses.
    #[default]
    Machine,
    /// Every host that can reach a port is trusted: `--insecure`.
    Network,
}

impl Protection {
    /// Checks that listening on this address does not expose the node unintentionally. `name` is
    /// how the error message refers to the address.
    ///
    /// # Errors
    /// The address is not local and is unprotected.
    pub fn check(&self, name: &str, address: SocketAddr) -> anyhow::Result<()> {
        if address.ip().is_loopback() || self.files.is_some() || self.trust == Trust::Network {
            return Ok(());
        }
        bail!(
            "{name} {address} is not a loopback address: give --tls-cert, --tls-key and --tls-ca, or --insecure \
             if the network can be trusted"
        )
    }

    /// Checks that the client port at `address` has a password if other machines can reach it.
    ///
    /// # Errors
    /// The address is not local, there is no password, and the network is not trusted.
    pub fn check_password(
        &self,
        address: SocketAddr,
        password: Option<&Password>,
    ) -> anyhow::Result<()> {
        if address.ip().is_loopback() || password.is_some() || self.trust == Trust::Network {
            return Ok(());
        }
        bail!(
            "any client that reaches {address} could read and change everything: give \
             --password-file, or --insecure if the network can be trusted"
        )
    }

    /// Reads the certificates, if there are any. They must belong to the node `id`.
    ///
    /// # Errors
    /// A file cannot be read, or its contents are not valid for this node.
    pub fn load(&self, id: u64) -> anyhow::Result<Option<Tls>> {
        let Some(files) = &self.files else {
            return Ok(None);
        };
        let files = tls::Files {
            certificate: &files.certificate,
            key: &files.key,
            authority: &files.authority,
        };
        Ok(Some(Tls::load(files, PROGRAM, NodeId::new(id))?))
    }

    /// How peers authenticate, given the result of [`load`](Self::load).
    pub fn security(&self, tls: Option<Tls>) -> Security {
        match (tls, self.trust) {
            (Some(tls), _) => Security::Tls(tls),
            (None, Trust::Machine) => Security::Loopback,
            (None, Trust::Network) => Security::Insecure,
        }
    }
}
