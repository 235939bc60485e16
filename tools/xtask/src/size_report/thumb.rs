//! Decodes just enough Thumb code to find calls, and the frame sizes that the compiler did not
//! emit.

/// What an instruction means for the stack.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// A call of this address.
    Call(u32),
    /// A jump to this address.
    Jump(u32),
    /// Calls a function that is known only when the program runs.
    Pointer,
    /// Pushes this number of bytes.
    Push(u32),
    /// Takes as much of the stack as a register says.
    PushUnknown,
    /// No effect on calls or the stack.
    Other,
}

/// Decodes the first instruction of `code`, which is at `address`, and returns it with its length
/// in bytes. `None` at the end.
pub(super) fn step(code: &[u8], address: u32) -> Option<(Step, usize)> {
    let half = |at: usize| -> Option<u32> {
        Some(u16::from_le_bytes([*code.get(at)?, *code.get(at + 1)?]).into())
    };
    let first = half(0)?;
    if first >> 11 < 0b11101 {
        return Some((short(first, address), 2));
    }
    Some((long(first, half(2)?, address), 4))
}

fn short(code: u32, address: u32) -> Step {
    match code {
        0xD000..0xDE00 => Step::Jump(target(address, code & 0xFF, 8)),
        0xE000..0xE800 => Step::Jump(target(address, code & 0x7FF, 11)),
        // `blx` and `bx` with any register but the link register.
        0x4700..0x4800 if code & 0x80 != 0 || code >> 3 & 0xF != 14 => Step::Pointer,
        0xB400..0xB600 => Step::Push((code & 0x1FF).count_ones() * 4),
        0xB080..0xB100 => Step::Push((code & 0x7F) * 4),
        _ if code & 0xFF87 == 0x4485 => Step::PushUnknown,
        _ => Step::Other,
    }
}

fn long(first: u32, second: u32, address: u32) -> Step {
    let sign = first >> 10 & 1;
    let (j1, j2) = (second >> 13 & 1, second >> 11 & 1);
    match (first & 0xF800, second & 0xD000) {
        // `bl` and the longest `b`.
        (0xF000, kind @ (0xD000 | 0x9000)) => {
            let high = sign << 23 | (1 ^ j1 ^ sign) << 22 | (1 ^ j2 ^ sign) << 21;
            let target = target(address, high | (first & 0x3FF) << 11 | second & 0x7FF, 24);
            if kind == 0xD000 {
                Step::Call(target)
            } else {
                Step::Jump(target)
            }
        }
        // A conditional jump; with the two highest conditions these are other instructions.
        (0xF000, 0x8000) if first >> 7 & 0b111 != 0b111 => {
            let high = sign << 19 | j2 << 18 | j1 << 17;
            Step::Jump(target(
                address,
                high | (first & 0x3F) << 11 | second & 0x7FF,
                20,
            ))
        }
        _ if first == 0xE92D => Step::Push(second.count_ones() * 4),
        // Registers of the floating-point unit: the last byte counts words.
        _ if first & 0xFFBF == 0xED2D => Step::Push((second & 0xFF) * 4),
        // `sub sp, sp, #...`: only large frames use it, and the compiler emits their sizes.
        _ if matches!(first & 0xFBEF, 0xF1AD | 0xF2AD) && second >> 8 & 0xF == 13 => {
            Step::PushUnknown
        }
        // `ldr pc, [...]`, unless it pops the return address.
        _ if first & 0xFF70 == 0xF850 && first & 0xF != 13 && second >> 12 == 15 => Step::Pointer,
        _ => Step::Other,
    }
}

/// The target of a jump at `address`. `distance` is a signed number of `bits` bits, and counts
/// half-words from `address + 4`.
fn target(address: u32, distance: u32, bits: u32) -> u32 {
    let is_back = distance >> (bits - 1) & 1 == 1;
    let distance = distance.wrapping_sub(if is_back { 1 << bits } else { 0 });
    address.wrapping_add(4).wrapping_add(distance << 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(halves: &[u16], address: u32) -> Step {
        let code: Vec<u8> = halves.iter().flat_map(|half| half.to_le_bytes()).collect();
        let (step, length) = step(&code, address).unwrap();
        assert_eq!(length, code.len());
        step
    }

    #[test]
    fn calls_and_jumps_lead_where_the_assembler_says() {
        assert_eq!(of(&[0xF7FF, 0xFFFE], 0x100), Step::Call(0x100));
        assert_eq!(of(&[0xF000, 0xF802], 0x100), Step::Call(0x108));
        for jump in [
            &[0xF7FF, 0xBFFE][..],
            &[0xE7FE],
            &[0xD0FE],
            &[0xF43F, 0xAFFE],
        ] {
            assert_eq!(of(jump, 0x100), Step::Jump(0x100));
        }
    }

    #[test]
    fn pointers_to_functions_are_seen_and_returns_are_none() {
        assert_eq!(of(&[0x4798], 0), Step::Pointer);
        assert_eq!(of(&[0x4718], 0), Step::Pointer);
        assert_eq!(of(&[0x4770], 0), Step::Other);
        assert_eq!(of(&[0xBD10], 0), Step::Other);
        assert_eq!(of(&[0xF8D1, 0xF000], 0), Step::Pointer);
        assert_eq!(of(&[0xF85D, 0xFB04], 0), Step::Other);
        assert_eq!(of(&[0xF3EF, 0x8010], 0), Step::Other);
    }

    #[test]
    fn what_takes_stack_is_counted() {
        assert_eq!(of(&[0xB510], 0), Step::Push(8));
        assert_eq!(of(&[0xE92D, 0x4FF0], 0), Step::Push(36));
        assert_eq!(of(&[0xB084], 0), Step::Push(16));
        assert_eq!(of(&[0x44AD], 0), Step::PushUnknown);
        assert_eq!(of(&[0xED2D, 0x8B04], 0), Step::Push(16));
        assert_eq!(of(&[0xF5AD, 0x7D00], 0), Step::PushUnknown);
        assert_eq!(of(&[0xF2AD, 0x2D01], 0), Step::PushUnknown);
    }
}
