//! Parses the sizes, times and addresses on the servers' command lines.
//!
//! All units of size are powers of 1,024. `humantime` reads `1M` as a month, which is too easily
//! typed for a minute, so it is refused here. So is a value that rounds to 0, which some flags read
//! as "no limit".
//!
//! Released flags differ in the unit of a *bare* number, one without a unit, so each caller passes
//! its own as `bare_unit`. With `None`, a unit is required.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::net::ToSocketAddrs;

/// The bytes of a mebibyte.
pub const MIB: u64 = 1 << 20;

/// Whether `text` has no unit.
fn is_bare(text: &str) -> bool {
    !text.ends_with(char::is_alphabetic)
}

/// Reads a bare number, which has to be whole, as a count of `unit`.
fn bare(text: &str, unit: Option<u64>) -> Option<u64> {
    text.parse::<u64>().ok()?.checked_mul(unit?)
}

/// Whether `value` is 0 although `text` is not.
fn is_rounded_away(text: &str, value: u64) -> bool {
    value == 0 && text.contains(|symbol| matches!(symbol, '1'..='9'))
}

/// Parses a size such as `512mb`, `2Gi` or `1.5GB` into bytes. All units are powers of 1,024.
/// `bare_unit` is the unit of a whole number that has none, in bytes.
///
/// # Errors
/// The text is not a size, is ambiguous, or overflows. The message says how to write it.
pub fn size(text: &str, bare_unit: Option<u64>) -> Result<u64, String> {
    let bytes = parse_size::Config::new().with_binary().parse_size(text);
    if is_bare(text) && bytes.is_ok() {
        return bare(text, bare_unit)
            .ok_or_else(|| format!("add a unit, as in {text}MiB or {text}GiB"));
    }
    let bytes = bytes.ok().filter(|bytes| !is_rounded_away(text, *bytes));
    bytes.ok_or_else(|| "write a size as 512MiB, 2gb or 1.5Gi, below 16 EiB".into())
}

/// Parses a time such as `500ms`, `1.5s` or `14d`, to whole milliseconds. `bare_unit` is the unit
/// of a whole number that has none, in milliseconds.
///
/// # Errors
/// The text is not a time, is ambiguous, or overflows. The message says how to write it.
pub fn time(text: &str, bare_unit: Option<u64>) -> Result<Duration, String> {
    if text.contains('M') {
        return Err("M may mean minutes or months: write minutes as 10m, days as 30d".into());
    }
    let millis = if is_bare(text) && text.parse::<f64>().is_ok_and(f64::is_sign_positive) {
        bare(text, bare_unit)
            .ok_or_else(|| format!("add a unit, as in {text}ms, {text}s or {text}m"))?
    } else {
        let time = humantime::parse_duration(text).ok();
        time.and_then(|time| time.as_millis().try_into().ok())
            .filter(|millis| !is_rounded_away(text, *millis))
            .ok_or("write a time as 500ms, 30s, 10m, 1.5h or 14d")?
    };
    Ok(Duration::from_millis(millis))
}

/// The error message for a text that is not an address.
pub const ADDRESS_ADVICE: &str =
    "it has to be HOST:PORT, as node-1.example:7001, 10.0.0.1:7001 or [::1]:7001";

/// Whether `host` has the length and the characters of a DNS name.
pub fn is_name(host: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    (1..250).contains(&host.len()) && host.bytes().all(is_allowed)
}

/// A valid `HOST:PORT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Address {
    /// The host is an IP address.
    Ip(SocketAddr),
    /// The host is a name, which has not been looked up.
    Name {
        /// The port, which may be 0.
        port: u16,
    },
}

/// Parses `HOST:PORT`, where the host is a name, an IPv4 address, or an IPv6 address in brackets.
///
/// # Errors
/// The text has another form. The message says how to write it.
pub fn address(text: &str) -> Result<Address, &'static str> {
    if let Ok(address) = text.parse() {
        return Ok(Address::Ip(address));
    }
    let (host, port) = text.rsplit_once(':').ok_or(ADDRESS_ADVICE)?;
    let port = port.parse().map_err(|_| ADDRESS_ADVICE)?;
    match host {
        _ if is_name(host) => Ok(Address::Name { port }),
        "" => Err("add a host: 127.0.0.1 for this machine, or 0.0.0.0 to listen everywhere"),
        _ => Err(ADDRESS_ADVICE),
    }
}

/// Parses an [`address`] to listen at. A name is looked up now, and IPv4 is preferred.
///
/// # Errors
/// The text is not an address, or its host cannot be resolved.
pub fn listen_address(text: &str) -> Result<SocketAddr, String> {
    address(text)?;
    resolve(text, (Ipv4Addr::LOCALHOST, 0).into())
}

/// Looks up `HOST:PORT`, and [chooses](choose_address) one of its addresses.
///
/// # Errors
/// The host has no address.
pub fn resolve(text: &str, own: SocketAddr) -> Result<SocketAddr, String> {
    let found = text.to_socket_addrs().into_iter().flatten();
    choose_address(found, own).ok_or_else(|| format!("{text} has no address"))
}

/// Picks one of a host's addresses, preferring one with the same IP version as `own`.
pub fn choose_address(
    addresses: impl IntoIterator<Item = SocketAddr>,
    own: SocketAddr,
) -> Option<SocketAddr> {
    // `false` sorts first, so this takes the first address of the same version, if there is one.
    addresses
        .into_iter()
        .min_by_key(|address| address.is_ipv4() != own.is_ipv4())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unit_of_size_is_a_power_of_1024() {
        for text in ["1536", "1536mb", "1536MiB", "1536 M", "1.5GB", "1.5Gi"] {
            assert_eq!(size(text, Some(MIB)), Ok(1536 * MIB), "{text}");
        }
        assert_eq!(size(&u64::MAX.to_string(), Some(1)), Ok(u64::MAX));
        for text in ["", "gb", "-1", "1,5gb", "1.2.3k", "0.1b", "99999999999gb"] {
            assert!(size(text, Some(MIB)).is_err(), "{text}");
        }
    }

    #[test]
    fn a_bare_time_has_the_unit_of_its_flag() {
        for text in ["90", "90000ms", "90s", "1.5m", "1.5min", "0.025h"] {
            assert_eq!(time(text, Some(1000)), Ok(Duration::from_secs(90)));
        }
        assert_eq!(time("14d", None), Ok(Duration::from_secs(14 * 86_400)));
        assert_eq!(time("0s", None), Ok(Duration::ZERO));
        for text in ["", "s", "-1", "1,5s", "0.1ms", "9999999999999999d"] {
            assert!(time(text, Some(1000)).is_err(), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_spelling_gets_advice() {
        assert!(size("64", None).unwrap_err().contains("64MiB"));
        assert!(size("1.5", Some(MIB)).unwrap_err().contains("1.5GiB"));
        assert!(size("1e3", None).unwrap_err().contains("add a unit"));
        assert!(time("30", None).unwrap_err().contains("30s"));
        assert!(time("1M", None).unwrap_err().contains("minutes"));
        assert!(address("::1:7001").unwrap_err().contains("[::1]:7001"));
        assert!(address(":7001").unwrap_err().contains("0.0.0.0"));
    }

    #[test]
    fn a_listener_may_have_a_name() {
        assert!(listen_address("localhost:0").unwrap().ip().is_loopback());
    }
}
