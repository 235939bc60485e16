//! A link is read whole, or refused with its cause.

use playground::Play;

use crate::{ask, link_of, open, refusal, tell, words};

/// Made by release 8.
const RELEASE_8: &str = "5.7~541w~1099x1~3958w@5433!130a71";

fn notice(link: &str) -> String {
    words(&ask(&mut open(link), "")["notice"])
}

/// A link as release 8 would seal it, if its runs were those of this code.
fn without_checksum(story: &str) -> String {
    let link = link_of(&mut open(story));
    link[..link.len() - 4].into()
}

#[test]
fn a_damaged_link_is_refused_with_its_cause_and_the_run_stays() {
    let mut play = open("3.2~100w@900");
    for (link, cause) in [
        ("5.7~541w~109".into(), "109"),
        (RELEASE_8.replace("x1", "q1"), "1099q1"),
        (RELEASE_8.replace("x1", "x9"), "1099x9"),
        (RELEASE_8.replace("x1", "x12"), "1099x12"),
        (RELEASE_8.replace(".7", ".x7"), "5.x7"),
        (RELEASE_8.replace("541", "5410"), "order"),
        (RELEASE_8.replace("5433", "99999999"), "moment"),
        (RELEASE_8.replace("a71", ""), "cut short"),
        ("5.7~541w~".into(), "cut short"),
        ("5.7%7E".into(), "cut short"),
        ("garbage".into(), "garbage"),
        ("9.1".into(), "node count"),
        ("thosts%203%0Arun%201s".into(), "cut short"),
        (format!("5.7{}", "~1w".repeat(5_001)), "more than 5000"),
    ] {
        let refusal = refusal(&mut play, &format!("open {link}"));
        assert!(refusal.starts_with("This link is damaged"), "{refusal}");
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[test]
fn no_cut_and_no_changed_digit_plays_without_a_word() {
    let link = link_of(&mut open(RELEASE_8));
    assert_eq!(notice(&link), "");
    let is_remarked = |link: &str| {
        let answer = ask(&mut Play::default(), &format!("open {link}"));
        answer["refused"].is_string() || answer["notice"] != ""
    };
    // Without its checksum a link is still whole.
    for len in (1..link.len()).filter(|len| *len != link.len() - 4) {
        assert!(is_remarked(&link[..len]), "{}", &link[..len]);
    }
    for (place, digit) in link.match_indices(|char: char| char.is_ascii_digit()) {
        let other = if digit == "3" { "4" } else { "3" };
        let changed = format!("{}{other}{}", &link[..place], &link[place + 1..]);
        assert!(is_remarked(&changed), "{changed}");
    }
}

#[test]
fn a_link_survives_what_mail_programs_do() {
    for link in [RELEASE_8.into(), link_of(&mut open(RELEASE_8))] {
        let encoded = link.replace('~', "%7E").replace('@', "%40");
        for mailed in [encoded.replace('!', "%21"), format!("{link}).")] {
            assert_eq!(tell(&mut open(&mailed), ""), tell(&mut open(&link), ""));
        }
    }
}

#[test]
fn a_link_of_another_version_says_so() {
    assert_eq!(notice(&without_checksum("5.7~1000x1@2000")), "");
    assert!(notice("5.7~1000x1@2000!ffffff").contains("another version"));
}

#[test]
fn a_link_of_release_8_opens_and_says_where_its_run_may_differ() {
    assert!(link_of(&mut open(RELEASE_8)).starts_with("5.7~541w~1099x1~3958w@5433!"));
    let simultaneous = "5.7~0a1~0i1@6166";
    assert!(notice(&without_checksum(simultaneous)).contains("several actions"));
    assert_eq!(notice(&link_of(&mut open(simultaneous))), "");
    for (link, cause) in [
        ("5.7~100x2~200p2~300s2!130a71", "node 2 cannot freeze"),
        ("3.7~100d!130a71", "both sides"),
        ("p5.7~100o2!130a71", "no clock jumps"),
    ] {
        assert!(notice(link).contains(cause), "{link}");
    }
}

#[test]
fn a_link_that_has_lost_its_checksum_is_said_to_be_cut_short() {
    let notice = notice(&without_checksum("5.7~100a1~100i1@6166"));
    assert!(notice.contains("cut short"), "{notice}");
}

#[test]
fn a_link_to_the_first_moment_names_it() {
    let mut play = open("5.7");
    assert!(link_of(&mut play).starts_with("5.7@0!"));
    assert!(words(&ask(&mut play, "link")).starts_with("5.7!"));
}
