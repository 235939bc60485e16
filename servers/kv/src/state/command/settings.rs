//! What `CONFIG GET` answers: the few settings of Redis that tools ask for, as they are here for good.

use crate::base::glob;
use resp::decode::Args;
use resp::encode::Encoder;

/// `redis-benchmark` prints how durable a server is, going by `save` and `appendonly`.
const SETTINGS: [(&str, &str); 8] = [
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("cluster-enabled", "yes"),
    ("databases", "1"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
    ("notify-keyspace-events", "AKE"),
    ("save", ""),
];

/// Answers with the settings whose names look like one of these patterns.
pub fn answer(names: Args<'_>, encoder: &mut Encoder<'_>) {
    let is_named = |setting: &&(&str, &str)| {
        let matches = |name: &[u8]| glob::matches(&name.to_ascii_lowercase(), setting.0.as_bytes());
        names.iter().any(matches)
    };
    let found = SETTINGS.iter().filter(is_named);
    encoder.map(found.clone().count());
    for (name, value) in found {
        encoder.bulk(name.as_bytes());
        encoder.bulk(value.as_bytes());
    }
}
