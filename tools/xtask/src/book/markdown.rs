//! Finds the inline links, the headings and the code blocks of a page.

use std::collections::BTreeSet;

/// A link or picture that points into the repository.
pub(crate) struct Link<'a> {
    /// Where `path` begins in the page.
    pub(crate) offset: usize,
    /// Empty for a link within the page.
    pub(crate) path: &'a str,
    pub(super) anchor: Option<&'a str>,
}

impl Link<'_> {
    /// The path from the root of the repository, unless the link leaves it.
    pub(crate) fn resolve(&self, page: &str) -> Option<String> {
        let mut parts: Vec<&str> = page.split('/').collect();
        if !self.path.is_empty() {
            parts.pop();
        }
        for part in self.path.split('/') {
            match part {
                "" | "." => {}
                ".." => _ = parts.pop()?,
                part => parts.push(part),
            }
        }
        Some(parts.join("/"))
    }
}

/// The lines outside fenced blocks, each with its offset.
fn prose(page: &str) -> impl Iterator<Item = (usize, &str)> {
    let (mut end, mut is_fenced) = (0, false);
    page.split_inclusive('\n').filter_map(move |line| {
        end += line.len();
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        (!is_fenced && !is_fence).then_some((end - line.len(), line))
    })
}

pub(crate) fn links(page: &str) -> Vec<Link<'_>> {
    let (mut links, mut is_code) = (Vec::new(), false);
    for (start, line) in prose(page) {
        // A code span may wrap, but ends with its paragraph.
        is_code &= !line.trim().is_empty();
        for (at, character) in line.char_indices() {
            is_code ^= character == '`';
            if !is_code
                && let Some(rest) = line[at..].strip_prefix("](")
                && let Some((target, _)) = rest.split_once(')')
                && !target.contains(':')
            {
                let parts = target.split_once('#');
                links.push(Link {
                    offset: start + at + 2,
                    path: parts.map_or(target, |(path, _)| path),
                    anchor: parts.map(|(_, anchor)| anchor),
                });
            }
        }
    }
    links
}

/// The anchors that git hosts and mdBook give the headings.
pub(super) fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose(page).filter(|(_, line)| line.starts_with('#')) {
        let title = line.trim_start_matches('#').trim();
        let mut name = title.to_lowercase().replace(' ', "-");
        name.retain(|it| it.is_alphanumeric() || "-_".contains(it));
        let (mut anchor, mut repeats) = (name.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
    }
    anchors
}

/// A fenced block.
#[derive(PartialEq)]
pub(super) struct Block<'a> {
    /// That of the opening fence, counted from 1.
    pub(super) line: usize,
    pub(super) language: &'a str,
    /// Of a `console` block, only the commands.
    pub(super) code: String,
}

pub(super) fn blocks(page: &str) -> Vec<Block<'_>> {
    let (mut blocks, mut lines) = (Vec::new(), (1..).zip(page.lines()));
    let is_fence = |(_, text): &(usize, &str)| text.trim_start().starts_with("```");
    while let Some((line, fence)) = lines.find(is_fence) {
        let (indent, info) = fence.split_once("```").unwrap_or_default();
        let language = info.split([' ', ',']).next().unwrap_or_default();
        let mut code = String::new();
        for (_, text) in lines.by_ref().take_while(|it| !is_fence(it)) {
            let has_prompt = language == "console" && !code.ends_with("\\\n");
            let text = text.trim_prefix(indent);
            if let Some(text) = text.strip_prefix(if has_prompt { "$ " } else { "" }) {
                code.extend([text, "\n"]);
            }
        }
        blocks.push(Block {
            line,
            language,
            code,
        });
    }
    blocks
}
