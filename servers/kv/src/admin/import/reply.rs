//! Extracts values from RESP replies, and from the text of `INFO`, for the other modules of the
//! import. A reply of another type than expected gives `None`.

use resp::reply::Reply;

/// The contents of a bulk or simple string.
pub(super) fn bytes<'a>(reply: &Reply<'a>) -> Option<&'a [u8]> {
    match reply {
        Reply::Bulk(bytes) | Reply::Simple(bytes) => Some(bytes),
        _ => None,
    }
}

/// The elements of an array.
pub(super) fn items<'a, 'b>(reply: &'a Reply<'b>) -> Option<&'a [Reply<'b>]> {
    match reply {
        Reply::Array(items) => Some(items),
        _ => None,
    }
}

/// The value of an integer that is not negative.
pub(super) fn number(reply: &Reply<'_>) -> Option<u64> {
    match reply {
        Reply::Integer(number) => (*number).try_into().ok(),
        _ => None,
    }
}

/// The value of the line `name:value` in the text of `INFO`.
pub(super) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = info.lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// The number called `name` in a field such as `keys=3,expires=1`, or 0 if there is none.
pub(super) fn figure(field: &str, name: &str) -> u64 {
    let parse = |part: &str| part.strip_prefix(name)?.strip_prefix('=')?.parse().ok();
    field.split(',').find_map(parse).unwrap_or(0)
}
