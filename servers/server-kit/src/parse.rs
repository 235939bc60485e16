//! Parses the sizes, times and addresses on the servers' command lines.
//!
//! The usual crates do not fit. They read `1GB` as a power of 1,000, whereas released versions of
//! kv read it as a power of 1,024. `humantime` reads `1M` as a month, which is too easily typed for
//! a minute, so it is refused here.
//!
//! Released flags differ in the unit of a *bare* number, one without a unit, so each caller passes
//! its own as `bare_unit`. With `None`, a unit is required.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::net::ToSocketAddrs;

/// The bytes of a mebibyte.
pub const MIB: u64 = 1 << 20;

/// Splits `1.5 GB` into the number and the unit.
fn split_unit(text: &str) -> (&str, &str) {
    let unit = text.trim_start_matches(|symbol| matches!(symbol, '0'..='9' | '.' | '+'));
    (&text[..text.len() - unit.len()], unit.trim())
}

/// Multiplies a decimal number by `unit`, and rounds down. Returns `None` for an overflow, and if
/// rounding would give 0, which some flags read as "no limit".
fn multiply(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    // Compute in integers, to stay exact: 1.5 is 15 divided by 10.
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    let product = digits.checked_mul(unit.into())? / divisor;
    let is_valid = !whole.is_empty() && (product > 0 || digits == 0);
    product.try_into().ok().filter(|_| is_valid)
}

/// Parses a size such as `512mb`, `2Gi` or `1.5GB` into bytes. All units are powers of 1,024.
/// `bare_unit` is the unit of a whole number that has none, in bytes.
///
/// # Errors
/// The text is not a size, is ambiguous, or overflows. The message says how to write it.
pub fn size(text: &str, bare_unit: Option<u64>) -> Result<u64, String> {
    const ADVICE: &str = "write a size as 512MiB, 2gb or 1.5Gi, below 16 EiB";
    let (number, unit) = split_unit(text);
    let unit = match unit.to_ascii_lowercase().as_str() {
        // A number without a unit. The guard tells a number, which may get the advice to add a
        // unit, from other text.
        "" if multiply(number, MIB).is_some() || number.parse::<u64>().is_ok() => bare_unit
            .filter(|_| !number.contains('.'))
            .ok_or_else(|| format!("add a unit, as in {number}MiB or {number}GiB"))?,
        "b" => 1,
        "k" | "kb" | "ki" | "kib" => 1 << 10,
        "m" | "mb" | "mi" | "mib" => MIB,
        "g" | "gb" | "gi" | "gib" => 1 << 30,
        "t" | "tb" | "ti" | "tib" => 1 << 40,
        _ => return Err(ADVICE.into()),
    };
    multiply(number, unit).ok_or_else(|| ADVICE.into())
}

/// Parses a time such as `500ms`, `1.5s` or `14d`, to whole milliseconds. `bare_unit` is the unit
/// of a whole number that has none, in milliseconds.
///
/// # Errors
/// The text is not a time, is ambiguous, or overflows. The message says how to write it.
pub fn time(text: &str, bare_unit: Option<u64>) -> Result<Duration, String> {
    const ADVICE: &str = "write a time as 500ms, 30s, 10m, 1.5h or 14d";
    let (number, unit) = split_unit(text);
    let unit = match unit {
        "" if multiply(number, 1000).is_some() => bare_unit
            .filter(|_| !number.contains('.'))
            .ok_or_else(|| format!("add a unit, as in {number}ms, {number}s or {number}m"))?,
        "ms" => 1,
        "s" => 1000,
        "m" | "min" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        "M" => {
            return Err("M may mean minutes or months: write minutes as 10m, days as 30d".into());
        }
        _ => return Err(ADVICE.into()),
    };
    let millis = multiply(number, unit).ok_or(ADVICE)?;
    Ok(Duration::from_millis(millis))
}

/// The error message for a text that is not an address.
pub const ADDRESS_ADVICE: &str =
    "it has to be HOST:PORT, as node-1.example:7001, 10.0.0.1:7001 or [::1]:7001";

/// Splits `HOST:PORT` at the last colon, and does not check the host. So `::1:7001` is port 7001 of
/// `::1`, which released versions of cache and mesh accept. New flags use the stricter [`address`].
///
/// # Errors
/// There is no port.
pub fn host_and_port(text: &str) -> Result<(&str, u16), &'static str> {
    let (host, port) = text.rsplit_once(':').ok_or(ADDRESS_ADVICE)?;
    Ok((host, port.parse().map_err(|_| ADDRESS_ADVICE)?))
}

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
    match host_and_port(text)? {
        (host, port) if is_name(host) => Ok(Address::Name { port }),
        ("", _) => Err("add a host: 127.0.0.1 for this machine, or 0.0.0.0 to listen everywhere"),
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
        for text in ["1536", "1536mb", "+1536MiB", "1536 M", "1.5GB", "1.5Gi"] {
            assert_eq!(size(text, Some(MIB)), Ok(1536 * MIB), "{text}");
        }
        assert_eq!(size(&u64::MAX.to_string(), Some(1)), Ok(u64::MAX));
        for text in ["", "gb", "-1", "1,5gb", "1.2.3k", "0.1b", "99999999999gb"] {
            assert!(size(text, Some(MIB)).is_err(), "{text}");
        }
    }

    #[test]
    fn a_bare_time_has_the_unit_of_its_flag() {
        for text in ["90", "90000ms", "+90s", "1.5m", "0.025h"] {
            assert_eq!(time(text, Some(1000)), Ok(Duration::from_secs(90)));
        }
    }

    #[test]
    fn an_ambiguous_spelling_gets_advice() {
        assert!(size("64", None).unwrap_err().contains("64MiB"));
        assert!(size("1.5", Some(MIB)).unwrap_err().contains("1.5GiB"));
        assert!(time("30", None).unwrap_err().contains("30s"));
        assert!(time("1M", None).unwrap_err().contains("minutes"));
        assert!(address("::1:7001").unwrap_err().contains("[::1]:7001"));
        assert!(address(":7001").unwrap_err().contains("0.0.0.0"));
    }

    #[test]
    fn a_listener_may_have_a_name_and_cache_keeps_ipv6_without_brackets() {
        assert!(listen_address("localhost:0").unwrap().ip().is_loopback());
        assert_eq!(host_and_port("::1:7001"), Ok(("::1", 7001)));
    }
}
