//! Checks the time on air against published values.

use transports::airtime::{Bandwidth, CodingRate, Modulation, SpreadingFactor};

use Bandwidth::{Khz125, Khz250, Khz500};
use CodingRate::{Eight, Five, Seven, Six};
use SpreadingFactor::{Sf7, Sf8, Sf9, Sf10, Sf11, Sf12};

/// The values are from the tests of The Things Stack (`pkg/toa`), except the last two, which are
/// from the calculator `lorawan_toa`.
#[test]
fn airtime_is_what_others_publish() {
    for (spreading_factor, bandwidth, coding_rate, bytes, micros) in [
        (Sf7, Khz125, Five, 10, 41_216),
        (Sf8, Khz125, Five, 10, 72_192),
        (Sf9, Khz125, Five, 10, 144_384),
        (Sf10, Khz125, Five, 10, 288_768),
        (Sf11, Khz125, Five, 10, 577_536),
        (Sf12, Khz125, Five, 10, 991_232),
        (Sf7, Khz250, Five, 10, 20_608),
        (Sf7, Khz500, Five, 10, 10_304),
        (Sf7, Khz125, Six, 10, 45_312),
        (Sf7, Khz125, Seven, 10, 49_408),
        (Sf7, Khz125, Eight, 10, 53_504),
        (Sf7, Khz125, Five, 15, 46_336),
        (Sf7, Khz125, Five, 16, 51_456),
        (Sf12, Khz125, Five, 64, 2_793_472),
        (Sf7, Khz500, Five, 255, 99_904),
    ] {
        let modulation = Modulation {
            spreading_factor,
            bandwidth,
            coding_rate,
            preamble_symbols: 8,
        };
        let airtime = modulation.airtime(bytes);
        assert_eq!(airtime.as_micros(), micros, "{modulation:?}, {bytes} bytes");
    }
}

#[test]
fn long_symbols_are_those_above_16_milliseconds() {
    let long = [
        (Sf10, Khz125, false),
        (Sf11, Khz125, true),
        (Sf11, Khz250, false),
        (Sf12, Khz250, true),
        (Sf12, Khz500, false),
    ];
    for (spreading_factor, bandwidth, expected) in long {
        let modulation = Modulation {
            bandwidth,
            ..Modulation::usual(spreading_factor)
        };
        assert_eq!(modulation.has_long_symbols(), expected, "{modulation:?}");
    }
}
