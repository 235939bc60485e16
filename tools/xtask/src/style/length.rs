//! Lists long source files, which may have more than one job. Length alone is no fault.

use super::File;

const USUAL_LINES_MAX: usize = 500;

pub(super) fn note(file: &File) -> Option<String> {
    let lines = file.text.lines().count();
    let is_long = file.path.ends_with(".rs") && lines > USUAL_LINES_MAX;
    is_long.then(|| format!("note: {} has {lines} lines", file.path))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{file, with};
    use super::*;

    #[test]
    fn long_file_gets_a_note_and_no_finding() {
        let long = "\n".repeat(501);
        assert_eq!(note(&file("a.rs", &long[1..])), None);
        assert_eq!(
            note(&file("a.rs", &long)).unwrap(),
            "note: a.rs has 501 lines"
        );
        assert_eq!(with("a.rs", &long), [""; 0]);
    }
}
