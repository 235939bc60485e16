//! How a node authenticates its peers. The builder only records the choice, and `node_io::peer`
//! enforces it.

use std::io::Result;
#[cfg(feature = "tls")]
use std::path::PathBuf;

use node_io::peer::Security;
use quorum::NodeId;

/// How peers are authenticated.
pub(super) enum Trust {
    /// No authentication, and the node may listen only on a loopback address.
    Loopback,
    /// No authentication, on any address.
    Insecure,
    /// Mutual TLS, with the paths of three PEM files.
    #[cfg(feature = "tls")]
    Tls {
        certificate: PathBuf,
        key: PathBuf,
        authority: PathBuf,
    },
}

impl Trust {
    pub(super) const fn is_tls(&self) -> bool {
        !matches!(self, Trust::Loopback | Trust::Insecure)
    }

    /// Builds the transport's security settings. With TLS it loads the files, whose certificate
    /// must be that of the node `id` of `program`.
    #[cfg_attr(
        not(feature = "tls"),
        expect(unused_variables, reason = "only a certificate depends on them")
    )]
    pub(super) fn security(&self, id: NodeId, program: &str) -> Result<Security> {
        Ok(match self {
            Trust::Loopback => Security::Loopback,
            Trust::Insecure => Security::Insecure,
            #[cfg(feature = "tls")]
            Trust::Tls {
                certificate,
                key,
                authority,
            } => {
                let files = node_io::tls::Files {
                    certificate,
                    key,
                    authority,
                };
                Security::Tls(node_io::tls::Tls::load(files, program, id)?)
            }
        })
    }
}
