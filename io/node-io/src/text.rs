//! Reads the text files that an operator provides, such as passwords and certificates.
//!
//! Editors add byte order marks, CRLF and trailing blanks, which must not change a file's meaning.

use std::fs::File;
use std::io::{Error, ErrorKind, Read as _, Result};
use std::path::Path;

/// A longer file means that the operator has given the wrong path.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Reads a file without its byte order mark, without blanks at the ends of its lines, and with LF
/// for CRLF.
///
/// # Errors
///
/// The file cannot be read, is longer than 4 MiB, or is UTF-16 or UTF-32. The error names the file.
pub fn read(path: &Path) -> Result<Vec<u8>> {
    Ok(clean(&read_unchanged(path)?))
}

/// As [`read`], but returns the bytes as they are.
fn read_unchanged(path: &Path) -> Result<Vec<u8>> {
    if path.to_string_lossy().contains("-----BEGIN ") {
        // Any other error would print the path, which may be a private key.
        let why = "a PEM text was given in place of a file's name; save it, and name that file";
        return Err(Error::new(ErrorKind::InvalidInput, why));
    }

    let refuse =
        |kind, why: &str| Error::new(kind, format!("cannot read {}: {why}", path.display()));
    let mut bytes = Vec::new();
    // One extra byte shows that the file is too long, without reading an endless one to its end.
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| refuse(error.kind(), &error.to_string()))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(refuse(ErrorKind::InvalidData, "it is longer than 4 MiB"));
    }

    // Recognise other encodings, first by their byte order marks.
    let encoding = match bytes.as_slice() {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => "UTF-32",
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "UTF-16",
        // Without a byte order mark, every other byte of ASCII text is zero.
        [1..=127, 0, 1..=127, 0, ..] | [0, 1..=127, 0, 1..=127, ..] => "UTF-16",
        _ => return Ok(bytes),
    };
    let why = format!("it is encoded in {encoding}; save it as UTF-8");
    Err(refuse(ErrorKind::InvalidData, &why))
}

/// Removes a UTF-8 byte order mark and the blanks at the ends of lines.
fn clean(bytes: &[u8]) -> Vec<u8> {
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let lines = bytes.split(|byte| *byte == b'\n');
    let lines: Vec<&[u8]> = lines.map(<[u8]>::trim_ascii_end).collect();
    lines.join(&b'\n')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_bytes(bytes: &[u8]) -> Result<Vec<u8>> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, bytes)?;
        read(file.path())
    }

    #[test]
    fn a_byte_order_mark_line_ends_and_trailing_blanks_mean_nothing() {
        for text in ["a\n b\n", "\u{feff}a\r\n b\r\n", "a \t\n b \r\n"] {
            assert_eq!(read_bytes(text.as_bytes()).unwrap(), b"a\n b\n");
        }
    }

    #[test]
    fn another_encoding_and_an_endless_file_are_named() {
        for (bytes, cause) in [
            (&b"\xff\xfea\0"[..], "UTF-16"),
            (b"\xfe\xff\0a", "UTF-16"),
            (b"a\0b\0", "UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (&vec![b'a'; (4 << 20) + 1], "longer than 4 MiB"),
        ] {
            let error = read_bytes(bytes).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
