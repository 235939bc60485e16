//! The service: a vault, and what has been paid from it.

use pbft_core::Service;

/// What the vault holds at first.
pub const FORTUNE: u32 = 1_000;
/// The payees. The clerk never pays the last one.
pub const PAYEES: [&str; 4] = ["baker", "mason", "weaver", "thief"];
/// The result of a payment that was made.
pub const RELEASED: &[u8] = b"released";
/// The result of a payment that was not.
pub const REFUSED: &[u8] = b"refused";

/// The replicated state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Ledger {
    /// Orders that were executed, refused ones included.
    pub orders: u32,
    /// The sum that each payee has received.
    pub paid: [u32; PAYEES.len()],
}

/// The command for a payment.
pub const fn order(payee: u8, amount: u32) -> [u8; 5] {
    let [a, b, c, d] = amount.to_le_bytes();
    [payee, a, b, c, d]
}

impl Ledger {
    /// What is left.
    pub fn vault(&self) -> u32 {
        FORTUNE - self.paid.iter().sum::<u32>()
    }

    fn pay(&mut self, command: &[u8]) -> Option<()> {
        let (payee, amount) = command.split_first()?;
        let amount = u32::from_le_bytes(amount.try_into().ok()?);
        self.vault().checked_sub(amount)?;
        *self.paid.get_mut(usize::from(*payee))? += amount;
        Some(())
    }
}

impl Service for Ledger {
    fn execute(&mut self, _: u16, command: &[u8], result: &mut [u8]) -> usize {
        self.orders = self.orders.wrapping_add(1);
        let answer = self.pay(command).map_or(REFUSED, |()| RELEASED);
        result[..answer.len()].copy_from_slice(answer);
        answer.len()
    }

    fn save(&self, out: &mut impl FnMut(&[u8])) {
        for number in [&self.orders].into_iter().chain(&self.paid) {
            out(&number.to_le_bytes());
        }
    }

    fn load(read: &mut impl FnMut(&mut [u8]) -> Option<()>) -> Option<Self> {
        let mut ledger = Ledger::default();
        for number in [&mut ledger.orders].into_iter().chain(&mut ledger.paid) {
            let mut bytes = [0; 4];
            read(&mut bytes)?;
            *number = u32::from_le_bytes(bytes);
        }
        Some(ledger)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_that_is_too_large_or_makes_no_sense_moves_no_money() {
        let mut ledger = Ledger::default();
        assert_eq!(
            ledger.execute(0, &order(1, 600), &mut [0; 16]),
            RELEASED.len()
        );
        for command in [
            &order(0, 401)[..],
            &order(0, u32::MAX),
            &order(4, 1),
            &[],
            &[0; 6],
        ] {
            assert_eq!(ledger.execute(0, command, &mut [0; 16]), REFUSED.len());
        }
        assert_eq!(
            (ledger.orders, ledger.paid, ledger.vault()),
            (6, [0, 600, 0, 0], 400)
        );
    }
}
