//! A simplex basis and its inverse, in integer arithmetic.
//!
//! This is the arithmetic of the revised simplex method. The module `program` chooses the variable
//! that enters the basis. [`Basis::leaving`] finds the row that it replaces, and [`Basis::pivot`]
//! makes the exchange.
//!
//! The inverse of an integer matrix, times its determinant, is an integer matrix. In this form a
//! pivot needs only exact divisions (Bareiss, 1968). With columns of zeros and ones the numbers fit
//! machine words, and there is no floating-point tolerance for what counts as zero.

/// A column of the program, or a row of the inverse.
pub(super) type Vector<const ROWS: usize> = [i64; ROWS];

/// The current solution of `columns * solution = right side`.
pub(super) struct Basis<T, const ROWS: usize> {
    rows: [Row<T, ROWS>; ROWS],
    determinant: i64,
}

/// One row of a basis. `T` identifies a variable of the program.
#[derive(Clone, Copy)]
pub(super) struct Row<T, const ROWS: usize> {
    /// The basic variable of this row, or `None` while it is still the artificial one.
    pub(super) variable: Option<T>,
    /// The variable's value times the determinant. It has 128 bits, because the right-hand side can
    /// be large.
    pub(super) value: i128,
    /// The row of the inverse, times the determinant.
    pub(super) inverse: Vector<ROWS>,
}

impl<T: Copy, const ROWS: usize> Basis<T, ROWS> {
    /// The identity basis of artificial variables, whose values are the right-hand side.
    pub(super) fn new(right: &Vector<ROWS>) -> Self {
        let mut rows = [Row {
            variable: None,
            value: 0,
            inverse: [0; ROWS],
        }; ROWS];
        for (index, (row, value)) in rows.iter_mut().zip(right).enumerate() {
            row.value = i128::from(*value);
            if let Some(diagonal) = row.inverse.get_mut(index) {
                *diagonal = 1;
            }
        }
        Self {
            rows,
            determinant: 1,
        }
    }

    pub(super) const fn rows(&self) -> &[Row<T, ROWS>; ROWS] {
        &self.rows
    }

    /// The basic variables, with their values rounded down.
    pub(super) fn solution(&self) -> impl Iterator<Item = (T, u64)> {
        let determinant = i128::from(self.determinant);
        self.rows.iter().filter_map(move |row| {
            let value = row.value.checked_div(determinant)?;
            Some((row.variable?, u64::try_from(value).ok()?))
        })
    }

    /// The positive factor by which all values and the inverse are scaled.
    pub(super) const fn determinant(&self) -> i64 {
        self.determinant
    }

    /// Bounds the variable in `row` by `upper_bound`. It is replaced with the slack variable
    /// `slack`, whose column is negated.
    ///
    /// Returns `None` and changes nothing if the variable is above the bound.
    pub(super) fn bound(&mut self, slack: T, row: usize, upper_bound: i64) -> Option<()> {
        let upper_bound = i128::from(upper_bound) * i128::from(self.determinant);
        let row = self
            .rows
            .get_mut(row)
            .filter(|row| row.value <= upper_bound)?;
        row.variable = Some(slack);
        row.value = upper_bound - row.value;
        row.inverse = row.inverse.map(i64::saturating_neg);
        Some(())
    }

    /// The ratio test: the row whose value reaches zero first as `column` enters, or `None` if it
    /// is unbounded.
    pub(super) fn leaving(&self, column: &Vector<ROWS>) -> Option<usize> {
        // The index, the value and the slope of the best row so far.
        let mut leaving: Option<(usize, i128, i128)> = None;
        for (index, row) in self.rows.iter().enumerate() {
            // Only a row with a positive slope decreases as the entering variable grows.
            let Some(slope) = dot_product(&row.inverse, column).filter(|slope| *slope > 0) else {
                continue;
            };
            let value = row.value;
            let slope = i128::from(slope);
            // Cross-multiplying compares the ratios `value / slope` without a division.
            let is_first = |(_, best_value, best_slope): (_, i128, i128)| {
                value.saturating_mul(best_slope) < best_value.saturating_mul(slope)
            };
            if leaving.is_none_or(is_first) {
                leaving = Some((index, value, slope));
            }
        }
        leaving.map(|(index, ..)| index)
    }

    /// Makes `variable`, whose column is `column`, the basic variable of the row `leaving`. Returns
    /// `None` and changes nothing on overflow, or if the pivot element is zero.
    pub(super) fn pivot(
        &mut self,
        variable: T,
        column: &Vector<ROWS>,
        leaving: usize,
    ) -> Option<()> {
        let pivot_row = *self.rows.get(leaving)?;
        let pivot = dot_product(&pivot_row.inverse, column).filter(|pivot| *pivot != 0)?;
        // Keeps the determinant positive, and with it the signs of all values.
        let sign = i128::from(pivot.signum());
        let divisor = i128::from(self.determinant) * sign;

        // Work on a copy, so that an overflow leaves the basis unchanged.
        let mut rows = self.rows;
        for (index, row) in rows.iter_mut().enumerate() {
            let slope = dot_product(&row.inverse, column)?;
            // The new value of an entry, from its old value and that of the same entry in the pivot
            // row. The pivot row itself changes at most its sign.
            let eliminate = |old: i128, pivot_old: i128| {
                if index == leaving {
                    return old.checked_mul(sign);
                }
                let scaled = i128::from(pivot).checked_mul(old)?;
                let subtracted = i128::from(slope).checked_mul(pivot_old)?;
                // The division by the old determinant is exact.
                scaled.checked_sub(subtracted)?.checked_div(divisor)
            };
            row.value = eliminate(row.value, pivot_row.value)?;
            for (old, pivot_old) in row.inverse.iter_mut().zip(pivot_row.inverse) {
                *old = i64::try_from(eliminate(i128::from(*old), i128::from(pivot_old))?).ok()?;
            }
        }

        if let Some(row) = rows.get_mut(leaving) {
            row.variable = Some(variable);
        }
        self.rows = rows;
        self.determinant = pivot.checked_abs()?;
        Some(())
    }
}

/// Returns the inner product, or `None` on overflow.
fn dot_product<const ROWS: usize>(row: &Vector<ROWS>, column: &Vector<ROWS>) -> Option<i64> {
    row.iter()
        .zip(column)
        .try_fold(0i64, |sum, (a, b)| sum.checked_add(a.checked_mul(*b)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaving_row_is_the_first_that_falls_to_zero() {
        let basis = Basis::<char, 3>::new(&[0, 6, 8]);
        assert_eq!(basis.leaving(&[1, 1, 1]), Some(0));
        // A row that does not fall sets no limit, even if it is zero already.
        assert_eq!(basis.leaving(&[0, 1, 1]), Some(1));
        assert_eq!(basis.leaving(&[-1, 1, 2]), Some(2));
        assert_eq!(basis.leaving(&[0, 3, 4]), Some(1));
        assert_eq!(basis.leaving(&[0, -1, 0]), None);
    }

    #[test]
    fn bound_leaves_its_slack_unless_it_is_exceeded() {
        for (bound, slack) in [(2, None), (3, Some(0)), (10, Some(7))] {
            let mut basis = Basis::<char, 3>::new(&[0, 6, 8]);
            assert_eq!(basis.pivot('x', &[0, 2, 1], 0), None);
            basis.pivot('x', &[0, 2, 1], 1).unwrap();
            assert_eq!(basis.determinant(), 2);
            assert_eq!(basis.bound('s', 1, bound).is_some(), slack.is_some());
            let expected = slack.map_or(('x', 3), |slack| ('s', slack));
            assert!(basis.solution().eq([expected]));
        }
    }
}
