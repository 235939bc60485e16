//! The end of a greeting, as this release and release 8 write and read it.

use super::*;

/// The decoder of release 8. Only the type of `process` has changed.
fn take_greeting_of_release_8(mut body: &[u8]) -> Option<Greeting> {
    let rest = &mut body;
    let program = take_text(rest).filter(|name| check_program(name).is_ok())?;
    let cluster = take_option(rest)?.map(ClusterId::new);
    let mut greeting = Greeting::new(
        &program,
        cluster,
        NodeId::new(take_u64(rest)?),
        take_u64(rest)?,
    );
    greeting.start = Some(take_u64(rest)?).filter(|start| *start != 0);
    greeting.process = take_u64(rest)?;
    greeting.address = take_text(rest)?;
    greeting.to = take_option(rest)?.map(NodeId::new);

    let sighting = Sighting {
        incarnation: take_u64(rest)?,
        start: take_u64(rest)?,
        address: take_text(rest)?,
    };
    greeting.remembers = (sighting.start != 0).then_some(sighting);

    let len = u16::from_le_bytes(take(rest)?);
    greeting.application = rest.split_off(..len.into())?.to_vec();

    // The remaining fields are optional, because earlier releases do not send them.
    let [features] = take(rest).unwrap_or_default();
    greeting.is_learner = features & IS_LEARNER != 0;
    if let (Some(backup), Some(len)) = (take_option(rest), take(rest)) {
        let lineage = rest.split_off(..u16::from_le_bytes(len).into());
        greeting.backup = backup;
        greeting.lineage = lineage
            .and_then(Lineage::parse)
            .filter(|lineage| !lineage.is_proposal());
    }
    if greeting.lineage.as_ref().is_some_and(Lineage::is_copy)
        && let (Some(sighting), Some(address)) = (&mut greeting.remembers, take_text(rest))
    {
        sighting.address = address;
    }
    if features & HAS_FEDERATION != 0 {
        greeting.federation = take_u64(rest).map(ClusterId::new);
    }
    Some(greeting)
}

fn ordinary() -> Greeting {
    let mut greeting = Greeting::new("kv", Some(ClusterId::new(7)), NodeId::new(3), 4);
    greeting.process = 5;
    greeting
}

fn encoded(greeting: &Greeting) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_greeting(&mut bytes, greeting);
    bytes
}

#[test]
fn the_greeting_of_release_8_is_read_and_names_no_release() {
    let mut greeting = ordinary();
    let sender = b"\x02kv\x01\x07\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\
        \0\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0";
    for (is_learner, features) in [(false, 0b01), (true, 0b11)] {
        greeting.is_learner = is_learner;
        // It has no address, receiver, sighting or part of the program.
        let parts: [&[u8]; 3] = [sender, &[0; 1 + 9 + 17 + 2], &[features]];
        let fixture = parts.concat();
        assert!(encoded(&greeting).starts_with(&fixture));
        assert_eq!(take_greeting(&fixture).unwrap(), greeting);
    }
}

#[test]
fn the_greeting_of_release_9_keeps_its_bytes() {
    let mut greeting = ordinary();
    greeting.release = Some(9);
    let bytes = Message::Greeting(greeting).encode();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let fixture = include_str!("../../../tests/specimens/peers-1/release.hex");
    assert_eq!(hex, fixture.trim_end());
}

#[test]
fn release_8_reads_all_of_a_greeting_but_the_number_of_the_release() {
    let lineages = [None, Some("successor"), Some("copy")].map(|intent| {
        let text = format!("cluster 7\nreplaces 1\naddress old:1\nas {}\n", intent?);
        Some(Lineage::parse(text.as_bytes()).unwrap())
    });
    let mut greeting = ordinary();
    greeting.remembers = Some(Sighting {
        incarnation: 1,
        start: 2,
        address: "host:1".into(),
    });
    for lineage in lineages {
        for (backup, federation) in [(None, None), (Some(8), None), (None, Some(9))] {
            greeting.lineage.clone_from(&lineage);
            greeting.backup = backup;
            greeting.federation = federation.map(ClusterId::new);
            let numbered = Greeting {
                release: Some(crate::RELEASE),
                ..greeting.clone()
            };
            let bytes = encoded(&numbered);
            assert_eq!(take_greeting_of_release_8(&bytes).unwrap(), greeting);
            assert_eq!(take_greeting(&bytes).unwrap(), numbered);
        }
    }
}
