//! The demo's input: the lines of a file, of nearby text files, or of this program's README.
//!
//! Write n uses line n, wrapping around into a new round when the lines run out. Its key is
//! `FILE:LINE:ROUND`, so keys are unique and every write can be read back. Its value is the number
//! n and the line's text, so a value under the wrong key is detected.
//!
//! Both follow from n alone, so the check at the end computes them again instead of storing them.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

/// Longer lines are truncated to this many bytes.
const LINE_LEN_MAX: usize = 4096;

/// The limit on the total bytes of the Markdown files that are used.
const TEXT_LEN_MAX: usize = 4 * 1024 * 1024;

/// A larger input file is refused, because it is held in memory.
const INPUT_LEN_MAX: u64 = 256 * 1024 * 1024;

/// How many directory levels below the current one are searched for Markdown files.
const DEPTH_MAX: usize = 4;

/// The input if no Markdown file is found.
const README: &str = include_str!("../../../README.md");

/// One line of the input, and its origin.
#[derive(Debug)]
struct Line {
    /// An index into `Input::files`.
    file: usize,
    /// The line number in that file, from 1.
    number: usize,
    text: Box<[u8]>,
}

/// The lines from which writes are made. Both constructors return at least one.
#[derive(Debug, Default)]
pub struct Input {
    /// The files' names, as they appear in keys.
    files: Vec<String>,
    lines: Vec<Line>,
}

impl Input {
    /// The lines of `path`.
    ///
    /// # Errors
    /// The file cannot be read, is too large, or is empty.
    pub fn from_file(path: &Path) -> io::Result<Self> {
        let shown = path.display();
        let explain = |error: io::Error| io::Error::new(error.kind(), format!("{shown}: {error}"));
        // A pipe or a device has no length to check beforehand.
        let mut text = Vec::new();
        fs::File::open(path)
            .and_then(|file| file.take(INPUT_LEN_MAX + 1).read_to_end(&mut text))
            .map_err(explain)?;
        if text.len() as u64 > INPUT_LEN_MAX {
            let text = format!("{shown}: larger than {INPUT_LEN_MAX} bytes");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
        }

        let name = path.file_name().unwrap_or(path.as_os_str());
        let mut input = Self::default();
        input.add(name.to_string_lossy().into_owned(), &text);
        if input.lines.is_empty() {
            let text = format!("{shown}: no line in it");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        Ok(input)
    }

    /// The lines of the Markdown files below `directory`, or of this program's README if there are
    /// none. Unreadable files are skipped.
    pub fn from_texts(directory: &Path) -> Self {
        let mut paths = Vec::new();
        find_markdown_files(directory, DEPTH_MAX, &mut paths);
        paths.sort();

        let mut input = Self::default();
        let mut len = 0;
        for path in paths {
            let Ok(text) = fs::read(&path) else {
                continue;
            };
            len += text.len();
            if len > TEXT_LEN_MAX {
                break;
            }
            let name = path.strip_prefix(directory).unwrap_or(&path);
            input.add(name.to_string_lossy().into_owned(), &text);
        }

        if input.lines.is_empty() {
            input.add("README.md".into(), README.as_bytes());
        }
        input
    }

    /// Appends the lines of one file.
    fn add(&mut self, name: String, text: &[u8]) {
        let file = self.files.len();
        self.files.push(name);

        // A final newline ends the last line, and does not begin an empty one.
        let text = text.trim_suffix(b"\n");
        if text.is_empty() {
            return;
        }
        let lines = text.split(|byte| *byte == b'\n').zip(1..);
        self.lines.extend(lines.map(|(line, number)| Line {
            file,
            number,
            text: line.get(..LINE_LEN_MAX).unwrap_or(line).into(),
        }));
    }

    /// The number of files that were read.
    pub fn files_len(&self) -> usize {
        self.files.len()
    }

    /// The number of lines in all files.
    pub fn lines_len(&self) -> usize {
        self.lines.len()
    }

    /// Replaces the contents of `out` with the key of write `number`.
    pub fn key(&self, number: usize, out: &mut Vec<u8>) {
        let (line, round) = self.line(number);
        let file = &self.files[line.file];
        out.clear();
        // Writing into a vector cannot fail.
        let _ = write!(out, "{file}:{}:{round}", line.number);
    }

    /// Replaces the contents of `out` with the value of write `number`.
    pub fn value(&self, number: usize, out: &mut Vec<u8>) {
        let (line, _) = self.line(number);
        out.clear();
        let _ = write!(out, "{number} ");
        out.extend_from_slice(&line.text);
    }

    /// The line of write `number`, and its round: how often the input has wrapped around.
    fn line(&self, number: usize) -> (&Line, usize) {
        let len = self.lines.len();
        (&self.lines[number % len], number / len)
    }
}

/// Collects the Markdown files below a directory, without hidden directories and build products.
fn find_markdown_files(directory: &Path, depth: usize, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let Ok(kind) = entry.file_type() else {
            continue;
        };
        if kind.is_file() && name.ends_with(".md") {
            found.push(path);
        } else if kind.is_dir() && depth > 0 && !name.starts_with('.') && name != "target" {
            find_markdown_files(&path, depth - 1, found);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(input: &Input, number: usize) -> (String, String) {
        let mut key = Vec::new();
        let mut value = Vec::new();
        input.key(number, &mut key);
        input.value(number, &mut value);
        (
            String::from_utf8(key).unwrap(),
            String::from_utf8(value).unwrap(),
        )
    }

    #[cfg(unix)]
    #[test]
    fn an_endless_input_is_refused() {
        let error = Input::from_file(Path::new("/dev/zero")).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }

    #[test]
    fn writes_are_keyed_by_file_line_and_round() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("b.md"), "third\r\n").unwrap();
        fs::create_dir(directory.path().join("a")).unwrap();
        fs::write(directory.path().join("a/x.md"), "first\n\n").unwrap();
        fs::write(directory.path().join("a/y.txt"), "no\n").unwrap();
        fs::create_dir(directory.path().join("target")).unwrap();
        fs::write(directory.path().join("target/z.md"), "no\n").unwrap();
        let input = Input::from_texts(directory.path());
        assert_eq!((input.files_len(), input.lines_len()), (2, 3));
        let check = |number, key: &str, value: &str| {
            assert_eq!(entry(&input, number), (key.into(), value.into()));
        };
        check(0, "a/x.md:1:0", "0 first");
        check(1, "a/x.md:2:0", "1 ");
        check(2, "b.md:1:0", "2 third\r");
        check(3, "a/x.md:1:1", "3 first");
    }

    #[test]
    fn without_text_files_the_readme_is_written() {
        let directory = tempfile::tempdir().unwrap();
        assert!(Input::from_texts(directory.path()).lines_len() > 5);
    }

    #[test]
    fn unreadable_and_empty_input_is_refused_by_name() {
        let directory = tempfile::tempdir().unwrap();
        let missing = directory.path().join("missing");
        let error = Input::from_file(&missing).unwrap_err();
        assert!(error.to_string().contains("missing: "), "{error}");
        fs::write(&missing, "\n").unwrap();
        assert!(Input::from_file(&missing).is_err());
        assert!(Input::from_file(directory.path()).is_err());
        fs::write(&missing, [b'x'; 5000]).unwrap();
        assert_eq!(
            entry(&Input::from_file(&missing).unwrap(), 1).1.len(),
            2 + LINE_LEN_MAX
        );
    }
}
