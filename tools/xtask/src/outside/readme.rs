//! Reads from a README what a user would copy.

/// The `cargo add` lines of the first code block that has any.
pub(super) fn dependency_lines(readme: &str) -> Vec<&str> {
    let is_added = |line: &&str| line.starts_with("cargo add ");
    let block = readme.lines().skip_while(|line| !is_added(line));
    let lines = block.take_while(|line| !line.starts_with("```"));
    lines.filter(is_added).collect()
}

/// The sections that have a block of Rust code.
pub(super) fn sections_with_code(readme: &str) -> Vec<&str> {
    let sections = readme.split("\n## ");
    sections.filter(|it| it.contains("\n```rust")).collect()
}

/// The first block of Rust code.
pub(super) fn first_block(readme: &str) -> Option<String> {
    let block = readme
        .lines()
        .skip_while(|line| !line.starts_with("```rust"))
        .skip(1);
    let lines: Vec<&str> = block.take_while(|line| !line.starts_with("```")).collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// The first block of Rust code, as a program.
pub(super) fn first_example(readme: &str) -> Option<String> {
    let code = first_block(readme)?;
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
    fn each_section_with_code_has_its_own_dependency_lines() {
        let readme = "# A\n## B\n```sh\ncargo add b\n```\n```rust\nb();\n```\n\
                      ## C\n```sh\ncargo add c\n```\n\
                      ## D\n```sh\ncargo add d\n```\n```rust\nd();\n```\n";
        let sections = sections_with_code(readme).into_iter();
        let lines = Vec::from_iter(sections.map(dependency_lines));
        assert_eq!(lines, [["cargo add b"], ["cargo add d"]]);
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
