//! `CONFIG`: the few settings of Redis that tools ask for.

use crate::state::answer::matches;
use resp::decode::Args;
use resp::encode::Encoder;

/// `redis-benchmark` prints how durable a server is, going by `save` and `appendonly`.
const SETTINGS: [(&str, &str); 7] = [
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("cluster-enabled", "yes"),
    ("databases", "1"),
    ("maxmemory-policy", "noeviction"),
    ("notify-keyspace-events", "AKE"),
    ("save", ""),
];

/// Answers with the settings whose names look like one of these patterns.
pub fn answer(names: Args<'_>, numbers: &[(&str, &dyn ToString)], encoder: &mut Encoder<'_>) {
    let fixed = SETTINGS.iter().map(|&(name, text)| (name, text.to_owned()));
    let numbers = numbers.iter().map(|&(name, it)| (name, it.to_string()));
    let mut found: Vec<_> = fixed.chain(numbers).collect();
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

/// A size with the units of Redis, which are not those of `--max-memory`.
pub(super) fn bytes(size: &[u8]) -> Option<usize> {
    let (digits, unit) = size.split_at(size.iter().take_while(|it| it.is_ascii_digit()).count());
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
