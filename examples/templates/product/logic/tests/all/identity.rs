//! The page with a board's identity.

use lamp_logic::identity::{BYTES, Identity};

const KEY: &[u8; 32] = b"\x80abcdefghijklmnopqrstuvwxyz01234";

#[test]
fn page_keeps_its_bytes_in_any_order_of_members() {
    let page = Identity::new(4, &[3, 1, 2], KEY).unwrap().encode();
    assert_eq!(page[..12], *b"LID1\x04\x01\x02\x03\0\0\0\0");
    assert_eq!(page[12..44], *KEY);
    assert_eq!(page[44..], 0x46ae_025e_u32.to_le_bytes());
    let read = Identity::decode(&page).unwrap();
    assert_eq!(
        (read.id(), read.members(), read.key()),
        (4, &[1, 2, 3][..], KEY)
    );
}

#[test]
fn blank_or_damaged_page_is_no_identity() {
    assert!(Identity::decode(&[0xff; BYTES]).is_none());
    for bit in 0..8 * BYTES {
        let mut page = Identity::new(1, &[1, 2, 3], KEY).unwrap().encode();
        page[bit / 8] ^= 1 << (bit % 8);
        assert!(Identity::decode(&page).is_none(), "bit {bit}");
    }
}

#[test]
fn bad_ids_members_and_keys_are_refused() {
    for id in [0, 255] {
        assert!(Identity::new(id, &[1, 2, 3], KEY).is_err());
    }
    for members in [&[][..], &[1], &[1, 2, 2], &[0, 1, 2], &[1, 2, 3, 4, 5, 6]] {
        assert!(Identity::new(1, members, KEY).is_err(), "{members:?}");
    }
    for key in [
        &KEY[..31],
        &[0; 32],
        &[0xff; 32],
        b"0123456789abcdef0123456789abcdef",
    ] {
        assert!(Identity::new(1, &[1, 2, 3], key).is_err(), "{key:?}");
    }
}
