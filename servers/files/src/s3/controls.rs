//! Control characters in the XML of a response, which S3 writes as character references.
//!
//! `s3s` refuses a response with most of them, so one such key would make its bucket unlistable. It
//! would also escape the `&` of a reference. So a listing [`mark`]s each reference with U+FFFF,
//! which no valid XML contains, and [`escape`] puts the `&` in its place afterwards.

use bytes::Bytes;

/// What stands for `&#x` while `s3s` writes the XML.
const MARK: &str = "\u{ffff}#x";

/// Replaces the control characters of a text, and the character of the mark itself.
pub(super) fn mark(text: &str) -> String {
    let mut marked = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            ..' ' | '\u{ffff}' => marked += &format!("{MARK}{:X};", u32::from(character)),
            _ => marked.push(character),
        }
    }
    marked
}

/// Completes the marked references, and writes other control characters as references too.
/// Otherwise an XML parser would turn a carriage return into a line feed.
pub(super) fn escape(xml: Bytes) -> Bytes {
    let text = String::from_utf8_lossy(&xml);
    if xml.iter().all(|byte| *byte >= b' ') && !text.contains(MARK) {
        return xml;
    }
    let mut escaped = Vec::with_capacity(xml.len());
    for byte in text.replace(MARK, "&#x").bytes() {
        match byte {
            b' '.. => escaped.push(byte),
            _ => escaped.extend(format!("&#x{byte:X};").bytes()),
        }
    }
    escaped.into()
}
