//! Answers `CONFIG GET`, and parses the sizes that `CONFIG SET` takes.
//!
//! kv is configured by its command line. It reports only the few settings of Redis that tools and
//! client libraries ask for, with values that describe its own behaviour.

use crate::state::answer::matches;
use resp::decode::Args;
use resp::encode::Encoder;

/// The settings with fixed values. `redis-benchmark` reads `save` and `appendonly` to report how
/// durable a server is.
const SETTINGS: [(&str, &str); 6] = [
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("cluster-enabled", "yes"),
    ("databases", "1"),
    ("maxmemory-policy", "noeviction"),
    ("save", ""),
];

/// Answers `CONFIG GET` with the settings that match one of the patterns in `names`. `current`
/// holds this node's variable settings, which are added to the fixed ones.
pub fn answer(names: Args<'_>, current: &[(&str, &dyn ToString)], encoder: &mut Encoder<'_>) {
    let fixed = SETTINGS.iter().map(|&(name, text)| (name, text.to_owned()));
    let current = current
        .iter()
        .map(|&(name, value)| (name, value.to_string()));
    let mut found: Vec<_> = fixed.chain(current).collect();
    found.sort_unstable();
    found.retain(|(setting, _)| {
        names
            .iter()
            .any(|name| matches(&name.to_ascii_lowercase(), setting.as_bytes(), encoder))
    });

    encoder.map(found.len());
    for (name, value) in found {
        encoder.bulk(name.as_bytes());
        encoder.bulk(value.as_bytes());
    }
}

/// Parses a size in bytes with Redis's units, which differ from those of `--max-memory`. Returns
/// `None` if the size is malformed or overflows.
pub(super) fn bytes(size: &[u8]) -> Option<usize> {
    let digits_len = size.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (digits, unit) = size.split_at(digits_len);
    let unit: usize = match unit.to_ascii_lowercase().as_slice() {
        b"" | b"b" => 1,
        b"k" => 1_000,
        b"m" => 1_000_000,
        b"g" => 1_000_000_000,
        b"kb" => 1 << 10,
        b"mb" => 1 << 20,
        b"gb" => 1 << 30,
        _ => return None,
    };
    unit.checked_mul(str::from_utf8(digits).ok()?.parse().ok()?)
}
