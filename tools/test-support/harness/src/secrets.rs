//! Checks that a message, a log or a `Debug` text does not give a secret away.

/// This many consecutive bytes reveal a secret, and do not occur by chance, even if they are
/// digits.
const RUN_BYTES: usize = 12;

/// Panics if `text` holds twelve bytes in a row of `secret`, or all of a shorter one: as they are, in
/// base64, in hexadecimal, or as a list of decimal or hexadecimal numbers.
#[track_caller]
pub fn assert_hidden(text: &str, secret: &[u8]) {
    if let Some(encoding) = find(text, secret) {
        panic!("the secret shows {encoding} in: {text}");
    }
}

/// The encoding in which [`assert_hidden`] would find the secret.
pub fn find(text: &str, secret: &[u8]) -> Option<&'static str> {
    let words = || text.split(|it: char| !it.is_ascii_alphanumeric());
    let list = |radix| -> Vec<u8> {
        let number = |word: &str| u8::from_str_radix(word.trim_start_matches("0x"), radix).ok();
        words().filter_map(number).collect()
    };
    let digits = |radix| text.chars().filter_map(move |it| it.to_digit(radix));
    let base64 = || text.bytes().filter_map(base64_digit);
    let mut decodings = vec![
        ("as it is", text.as_bytes().to_vec()),
        ("as decimal numbers", list(10)),
        ("as hexadecimal numbers", list(16)),
    ];
    // An encoded secret may begin at any digit of the text.
    decodings.extend((0..2).map(|at| ("in hexadecimal", pack(digits(16).skip(at), 4))));
    decodings.extend((0..4).map(|at| ("in base64", pack(base64().skip(at), 6))));
    let len = RUN_BYTES.min(secret.len());
    let runs: std::collections::HashSet<&[u8]> = secret.windows(len).collect();
    let has_run = |bytes: &[u8]| bytes.windows(len).any(|run| runs.contains(run));
    let found = decodings.iter().find(|(_, bytes)| has_run(bytes));
    found.map(|(encoding, _)| *encoding)
}

fn base64_digit(letter: u8) -> Option<u32> {
    let alphabet = (b'A'..=b'Z')
        .chain(b'a'..=b'z')
        .chain(b'0'..=b'9')
        .chain(*b"+/");
    alphabet
        .zip(0..)
        .find(|(it, _)| *it == letter)
        .map(|(_, digit)| digit)
}

/// Joins digits of `width` bits to bytes.
fn pack(digits: impl Iterator<Item = u32>, width: u32) -> Vec<u8> {
    let (mut bytes, mut pending, mut bits) = (Vec::new(), 0, 0);
    for digit in digits {
        (pending, bits) = (pending << width | digit, bits + width);
        if bits >= 8 {
            bits -= 8;
            bytes.push((pending >> bits) as u8);
        }
    }
    bytes
}
