//! `defmt` for [`MemberSet`], in binary so that each member is visible.

use crate::MemberSet;

impl defmt::Format for MemberSet {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "{=u64:#b}", self.bits());
    }
}
