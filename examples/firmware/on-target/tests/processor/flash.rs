//! The flash driver: NOR semantics, and persistence across a reset.

#[embedded_test::tests]
mod tests {
    use board::flash::Flash;
    use cortex_m::peripheral::SCB;
    use embedded_storage::nor_flash::{NorFlash, ReadNorFlash};

    const PAGE: u32 = Flash::ERASE_SIZE as u32;

    #[init]
    fn init() -> Flash {
        Flash::start().expect("the flash is there")
    }

    fn word(flash: &mut Flash, offset: u32) -> [u8; 4] {
        let mut bytes = [0; 4];
        flash.read(offset, &mut bytes).expect("it is read");
        bytes
    }

    #[test]
    fn programming_makes_no_ones(mut flash: Flash) {
        flash.erase(0, PAGE).unwrap();
        assert_eq!(word(&mut flash, 8), [0xff; 4]);
        flash.write(8, &[0x0f, 0xf0, 0xff, 0x00]).unwrap();
        flash.write(8, &[0x33, 0x33, 0x33, 0x33]).unwrap();
        assert_eq!(word(&mut flash, 8), [0x03, 0x30, 0x33, 0x00]);
    }

    #[test]
    fn erasing_a_page_leaves_its_neighbours_alone(mut flash: Flash) {
        flash.erase(0, 3 * PAGE).unwrap();
        let edges = [0, PAGE - 4, PAGE, 2 * PAGE - 4, 2 * PAGE, 3 * PAGE - 4];
        for edge in edges {
            flash.write(edge, &[7; 4]).unwrap();
        }
        flash.erase(PAGE, 2 * PAGE).unwrap();
        let left = edges.map(|edge| word(&mut flash, edge) == [7; 4]);
        assert_eq!(left, [true, true, false, false, true, true]);
    }

    #[test]
    fn what_was_written_survives_a_reset(mut flash: Flash) {
        const MARK: [u8; 4] = *b"life";
        if word(&mut flash, PAGE) != MARK {
            flash.erase(PAGE, 2 * PAGE).unwrap();
            flash.write(PAGE, &MARK).unwrap();
            // The processor starts again, and with it this test.
            SCB::sys_reset();
        }
        // If the flash outlives the test, the next run has to find it erased.
        flash.erase(PAGE, 2 * PAGE).unwrap();
    }
}
