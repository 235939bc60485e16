//! A server's address: `HOST:PORT`, where the host is a name or an IP address.
//!
//! Unlike a `SocketAddr`, an [`Endpoint`] keeps a host name unresolved. So the name can be looked
//! up at each connection, sent to other nodes and clients, and checked against a TLS certificate.

use core::fmt;
use core::net::SocketAddr;
use core::str::FromStr;

use server_kit::parse::{self, ADDRESS_ADVICE, Address};
use tokio_rustls::rustls::pki_types::ServerName;

/// The length of the longest address that can be sent to other nodes.
const BYTES_MAX: usize = 200;

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    text: Box<str>,
    /// The parsed address, if the host is an IP address and not a name.
    address: Option<SocketAddr>,
}

impl Endpoint {
    /// The text `HOST:PORT`.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether the host is a loopback address or `localhost`, which only this machine reaches.
    pub fn is_loopback(&self) -> bool {
        match self.address {
            Some(address) => address.ip().is_loopback(),
            None => self.host() == "localhost",
        }
    }

    /// Whether it has a wildcard address or port 0, which can be listened on but not dialled.
    pub fn is_wildcard(&self) -> bool {
        let is_wildcard =
            |address: SocketAddr| address.ip().is_unspecified() || address.port() == 0;
        self.address.is_some_and(is_wildcard)
    }

    /// The name that the TLS certificate of a server at this address must have.
    ///
    /// # Errors
    /// No certificate can name this host.
    pub fn server_name(&self) -> std::io::Result<ServerName<'static>> {
        match self.address {
            Some(address) => Ok(address.ip().into()),
            None => ServerName::try_from(self.host().to_owned()).map_err(std::io::Error::other),
        }
    }

    /// The name or address, without the port.
    pub fn host(&self) -> &str {
        self.text.rsplit_once(':').map_or("", |(host, _)| host)
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Self {
            text: address.to_string().into(),
            address: Some(address),
        }
    }
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match parse::address(text)? {
            Address::Ip(address) => Ok(address.into()),
            Address::Name { port } if port > 0 && text.len() <= BYTES_MAX => Ok(Self {
                text: text.into(),
                address: None,
            }),
            Address::Name { .. } => Err(ADDRESS_ADVICE.into()),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses_are_taken_and_nothing_else() {
        for text in [
            "127.0.0.1:7001",
            "[::1]:7001",
            "localhost:1",
            "n-1.kv_x.example:7001",
        ] {
            assert_eq!(text.parse::<Endpoint>().unwrap().to_string(), text);
        }
        for text in [
            "", "n1", ":7001", "n1:", "n1:0", "n1:70000", "a b:1", "a\n:1", "::1",
        ] {
            assert!(text.parse::<Endpoint>().is_err(), "{text:?}");
        }
        let is_loopback = |text: &str| text.parse::<Endpoint>().unwrap().is_loopback();
        assert!(is_loopback("localhost:1") && is_loopback("[::1]:1"));
        assert!(!is_loopback("localhost.example:1") && !is_loopback("10.0.0.1:1"));
        let open = ["0.0.0.0:7001", "[::]:7001", "10.0.0.1:0"];
        assert!(
            open.into_iter()
                .all(|text| text.parse::<Endpoint>().unwrap().is_wildcard())
        );
    }
}
