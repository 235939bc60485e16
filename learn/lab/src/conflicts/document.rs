//! The shared document. Its content records its causal history, which lets the clocks be checked.

/// A document of up to 128 lines, one bit for each.
///
/// An edit adds one line to what its author had read, and nobody ever takes a line away. So the lines say which edits are
/// in the causal past of a document, without any clock, and whatever a clock says can be judged by them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(super) struct Document(u128);

impl Document {
    pub(super) const LINES_MAX: u32 = u128::BITS;

    pub(super) fn with(self, line: u32) -> Self {
        Document(self.0 | 1 << line)
    }

    /// What somebody makes of several versions.
    pub(super) fn union(versions: impl IntoIterator<Item = Document>) -> Self {
        let lines = versions.into_iter().map(|version| version.0);
        Document(lines.fold(0, |all, lines| all | lines))
    }

    pub(super) fn without(self, other: Document) -> Self {
        Document(self.0 & !other.0)
    }

    /// Whether the author of this version had read the other one, or a later one made from it.
    pub(super) fn replaces(self, other: Document) -> bool {
        self != other && other.without(self).0 == 0
    }

    pub(super) fn len(self) -> u32 {
        self.0.count_ones()
    }

    pub(super) fn lines(self) -> impl Iterator<Item = u32> {
        (0..Self::LINES_MAX).filter(move |line| self.0 >> line & 1 == 1)
    }
}
