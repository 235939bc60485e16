//! Checks the radio driver's SPI traffic byte by byte. Expected values come from the data sheet,
//! not from the driver.

use embedded_hal_mock::eh1::delay::{CheckedDelay, NoopDelay, Transaction as Wait};
use embedded_hal_mock::eh1::digital::{Mock as Pin, State, Transaction as Level};
use embedded_hal_mock::eh1::spi::{Mock as Bus, Transaction};
use transports::airtime::{Bandwidth, CodingRate, Modulation, SpreadingFactor};
use transports::radio::{Error, Happened, Radio, Reception, Settings, reset};

type Bytes = Transaction<u8>;

const SETTINGS: Settings = Settings {
    frequency: 868_100_000,
    power: 14,
    sync_word: 0x12,
    modulation: Modulation::usual(SpreadingFactor::Sf7),
};

fn write(register: u8, value: u8) -> Vec<Bytes> {
    let bytes = vec![register | 0x80, value];
    vec![
        Bytes::transaction_start(),
        Bytes::write_vec(bytes),
        Bytes::transaction_end(),
    ]
}

fn read(register: u8, values: &[u8]) -> Vec<Bytes> {
    vec![
        Bytes::transaction_start(),
        Bytes::write_vec(vec![register]),
        Bytes::read_vec(values.to_vec()),
        Bytes::transaction_end(),
    ]
}

/// The writes that start receiving: standby mode, DIO0 mapped to reception, receive mode.
fn listens(band: u8) -> Vec<Bytes> {
    let receive = write(0x01, 0x85 | band);
    [write(0x01, 0x81 | band), write(0x40, 0x00), receive].concat()
}

/// The register writes for [`SETTINGS`], once the chip is asleep in LoRa mode.
const COMMON: [(u8, u8); 13] = [
    (0x06, 0xd9), // 868.1 MHz in steps of 61.035 Hz: 14,222,950
    (0x07, 0x06),
    (0x08, 0x66),
    (0x09, 0x8c), // PA_BOOST, 14 dBm
    (0x0c, 0x23),
    (0x39, 0x12),
    (0x1d, 0x72), // 125 kHz, 4/5, with a header
    (0x1e, 0x74), // spreading factor 7, with a checksum
    (0x26, 0x04),
    (0x20, 0x00), // 8 symbols before a frame
    (0x21, 0x08),
    (0x0e, 0x00),
    (0x0f, 0x00),
];
const NARROW: &[(u8, u8)] = &[(0x2f, 0x40), (0x30, 0x00), (0x31, 0x43)];

/// The start sequence, with `changes` overriding those values and `behind` appended.
fn starts(band: u8, changes: &[(u8, u8)], behind: &[(u8, u8)]) -> Vec<Bytes> {
    let value = |(register, usual)| {
        let change = changes.iter().find(|(changed, _)| *changed == register);
        write(register, change.map_or(usual, |(_, value)| *value))
    };
    let behind = behind
        .iter()
        .map(|(register, value)| write(*register, *value));
    let set_up: Vec<_> = COMMON.map(value).into_iter().chain(behind).collect();
    [
        read(0x42, &[0x12]),
        write(0x01, 0x00),
        write(0x01, 0x80 | band),
        set_up.concat(),
        listens(band),
    ]
    .concat()
}

/// A started radio, on a bus that expects these transfers.
fn radio(expected: &[Bytes]) -> (Radio<Bus<u8>>, Bus<u8>) {
    let bus = Bus::new(&[starts(0, &[], NARROW), expected.to_vec()].concat());
    let radio = Radio::start(bus.clone(), SETTINGS).expect("it is the right chip");
    (radio, bus)
}

/// A read of the registers 0x10 to 0x1c, which describe a received frame.
fn heard(start: u8, len: u8, snr: i8, rssi: u8, hop: u8) -> Vec<Bytes> {
    let [snr] = snr.to_be_bytes();
    let values = [start, 0, 0, len, 0, 1, 0, 1, 0x30, snr, rssi, 99, hop];
    read(0x10, &values)
}

#[test]
fn reset_holds_the_pin_as_long_as_the_chip_needs() {
    let mut pin = Pin::new(&[Level::set(State::Low), Level::set(State::High)]);
    let mut delay = CheckedDelay::new(&[Wait::delay_us(100), Wait::delay_ms(5)]);
    reset(&mut pin, &mut delay).unwrap();
    pin.done();
    delay.done();
}

#[test]
fn radio_starts_and_listens() {
    let (_radio, mut bus) = radio(&[]);
    bus.done();
}

#[test]
fn slow_and_wide_channels_are_set_up_as_the_errata_say() {
    let slow = Settings {
        frequency: 433_000_000,
        power: 2,
        sync_word: 0x77,
        modulation: Modulation {
            spreading_factor: SpreadingFactor::Sf12,
            bandwidth: Bandwidth::Khz250,
            coding_rate: CodingRate::Eight,
            preamble_symbols: 0x0102,
        },
    };
    let changes = [
        (0x06, 0x6c), // 433 MHz: 7,094,272
        (0x07, 0x40),
        (0x08, 0x00),
        (0x09, 0x80),
        (0x39, 0x77),
        (0x1d, 0x88),
        (0x1e, 0xc4),
        (0x26, 0x0c), // symbols of more than 16 ms
        (0x20, 0x01),
        (0x21, 0x02),
    ];
    let mut bus = Bus::new(&starts(0x08, &changes, NARROW));
    Radio::start(bus.clone(), slow).unwrap();
    bus.done();

    let mut wide = SETTINGS;
    wide.modulation.bandwidth = Bandwidth::Khz500;
    let tuning = [(0x36, 0x02), (0x3a, 0x64)];
    let mut bus = Bus::new(&starts(0, &[(0x1d, 0x92)], &tuning));
    Radio::start(bus.clone(), wide).unwrap();
    bus.done();
}

#[test]
fn wrong_chip_and_settings_out_of_range_are_refused() {
    for version in [0x00, 0x22, 0xff] {
        let mut bus = Bus::new(&read(0x42, &[version]));
        let refused = Radio::start(bus.clone(), SETTINGS).map(drop);
        assert_eq!(refused, Err(Error::WrongChip { version }));
        bus.done();
    }
    for (frequency, power) in [(600_000_000, 14), (868_100_000, 1), (868_100_000, 18)] {
        let mut bus = Bus::new(&[]);
        let settings = Settings {
            frequency,
            power,
            ..SETTINGS
        };
        let refused = Radio::start(bus.clone(), settings).map(drop);
        assert_eq!(refused, Err(Error::Settings));
        bus.done();
    }
}

#[test]
fn frame_is_sent_and_then_the_radio_listens_again() {
    let frame: Vec<u8> = (0..255).collect();
    let fifo = vec![
        Bytes::transaction_start(),
        Bytes::write_vec(vec![0x80]),
        Bytes::write_vec(frame.clone()),
        Bytes::transaction_end(),
    ];
    let expected = [
        write(0x01, 0x81),
        write(0x40, 0x40), // DIO0 tells that it is sent
        write(0x0d, 0x00),
        write(0x22, 0xff),
        fifo,
        write(0x01, 0x83),
        read(0x12, &[0x00]),
        read(0x12, &[0x08]),
        write(0x12, 0x08),
        listens(0),
    ];
    let (mut radio, mut bus) = radio(&expected.concat());
    radio.transmit(&frame).unwrap();
    assert_eq!(radio.poll(&mut []), Ok(None));
    assert_eq!(radio.poll(&mut []), Ok(Some(Happened::Sent)));
    bus.done();
}

#[test]
fn frame_that_is_empty_or_too_long_is_not_sent() {
    let (mut radio, mut bus) = radio(&[]);
    for len in [0, 256, 257, 512, 70_000] {
        let refused = radio.transmit(&vec![0; len]);
        assert_eq!(refused, Err(Error::FrameLength { len }));
    }
    bus.done();
}

#[test]
fn frame_is_heard_with_its_strength() {
    for (snr, rssi, expected) in [(26, 57, -100), (-40, 47, -120)] {
        let expected_on_bus = [
            read(0x12, &[0x50]),
            write(0x12, 0x50),
            heard(0xf0, 5, snr, rssi, 0x40),
            write(0x0d, 0xf0),
            read(0x00, b"hello"),
        ];
        let (mut radio, mut bus) = radio(&expected_on_bus.concat());
        let mut buffer = [0; 64];
        let reception = Reception {
            len: 5,
            snr,
            rssi: expected,
        };
        assert_eq!(
            radio.poll(&mut buffer),
            Ok(Some(Happened::Received(reception)))
        );
        assert_eq!(buffer[..6], *b"hello\0");
        bus.done();
    }
}

#[test]
fn damaged_frame_and_one_without_checksum_are_errors() {
    for (flags, hop) in [(0x70, 0x40), (0x50, 0x00)] {
        let expected = [
            read(0x12, &[flags]),
            write(0x12, flags),
            heard(0, 5, 0, 57, hop),
            read(0x12, &[0x00]),
        ];
        let (mut radio, mut bus) = radio(&expected.concat());
        assert_eq!(radio.poll(&mut [0; 64]), Err(Error::Damaged));
        assert_eq!(radio.poll(&mut [0; 64]), Ok(None), "it works on");
        bus.done();
    }
}

#[test]
fn length_that_makes_no_sense_is_an_error() {
    for len in [0, 65, 255] {
        let expected = [
            read(0x12, &[0x50]),
            write(0x12, 0x50),
            heard(0, len, 0, 57, 0x40),
        ];
        let (mut radio, mut bus) = radio(&expected.concat());
        assert_eq!(radio.poll(&mut [0; 64]), Err(Error::Length { len }));
        bus.done();
    }
}

#[test]
fn channel_is_busy_while_a_frame_is_heard_or_found() {
    // The modem status shows a preamble, its end or a header. The bits 0x14 are set in each case.
    for status in [0x01, 0x02, 0x08] {
        let (mut radio, mut bus) = radio(&read(0x18, &[status | 0x14]));
        assert_eq!(radio.is_channel_busy(&mut NoopDelay), Ok(true));
        bus.done();
    }
    // The cases: a free channel, a preamble, and a frame that has just ended.
    for (flags, is_busy) in [(0x04, false), (0x05, true), (0x54, true)] {
        let expected = [
            read(0x18, &[0x14]),
            write(0x01, 0x81),
            write(0x01, 0x87),
            read(0x12, &[0x00]),
            read(0x12, &[flags]),
            write(0x12, 0x05), // what was heard stays
            listens(0),
        ];
        let (mut radio, mut bus) = radio(&expected.concat());
        let mut delay = CheckedDelay::new(&[Wait::delay_us(1024), Wait::delay_us(1024)]);
        assert_eq!(radio.is_channel_busy(&mut delay), Ok(is_busy));
        delay.done();
        bus.done();
    }
}

#[test]
fn look_at_the_channel_that_does_not_end_is_an_error() {
    let looks = vec![read(0x12, &[0x00]); 4].concat();
    let expected = [
        read(0x18, &[0x10]),
        write(0x01, 0x81),
        write(0x01, 0x87),
        looks,
        listens(0),
    ];
    let (mut radio, mut bus) = radio(&expected.concat());
    assert_eq!(
        radio.is_channel_busy(&mut NoopDelay),
        Err(Error::Unresponsive)
    );
    bus.done();
}
