//! Reads from a README what a user would copy.

/// The `cargo add` lines of the first code block that has any.
pub(super) fn dependency_lines(readme: &str) -> Vec<&str> {
    let is_added = |line: &&str| line.starts_with("cargo add ");
    let block = readme.lines().skip_while(|line| !is_added(line));
    let lines = block.take_while(|line| !line.starts_with("```"));
    lines.filter(is_added).collect()
}

/// The first block of Rust code, as a program.
pub(super) fn first_example(readme: &str) -> Option<String> {
    let block = readme
        .lines()
        .skip_while(|line| !line.starts_with("```rust"))
        .skip(1);
    let lines: Vec<&str> = block.take_while(|line| !line.starts_with("```")).collect();
    if lines.is_empty() {
        return None;
    }
    let code = lines.join("\n");
    Some(if code.contains("fn main(") {
        code
    } else {
        format!("fn main() {{\n{code}\n}}\n")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_example_is_the_first_rust_block() {
        let readme = "# A\n```toml\nx = 1\n```\n```rust\nright();\n```\n```rust\nlate();\n```\n";
        let program = "fn main() {\nright();\n}\n";
        assert_eq!(first_example(readme).as_deref(), Some(program));
    }

    #[test]
    fn first_example_with_a_main_is_taken_as_it_stands() {
        let readme = "```rust\nfn main() {}\n```\n";
        assert_eq!(first_example(readme).as_deref(), Some("fn main() {}"));
    }

    #[test]
    fn readme_without_rust_code_has_no_first_example() {
        assert_eq!(first_example("# Title\n```sh\nls\n```\n"), None);
    }

    #[test]
    fn dependency_lines_are_those_of_the_first_block_that_has_any() {
        let readme =
            "```sh\nls\n```\n```sh\ncargo add a\ncd b\ncargo add c\n```\n```sh\ncargo add d\n```\n";
        assert_eq!(dependency_lines(readme), ["cargo add a", "cargo add c"]);
        assert_eq!(dependency_lines("```sh\nls\n```\n"), [""; 0]);
    }
}
