//! The dates that clients send and receive, in a group whose time has an offset.

use core::cell::RefCell;

use resp::reply::Reply;

use super::{HOUR_MILLIS, SECOND, ask, play, set_clocks, sleep};
use crate::chaos::simulation::clients::{Answer, Client};
use crate::chaos::simulation::operator;
use crate::chaos::simulation::world::World;
use crate::io::client::Connection;
use crate::state::archive;

fn date(world: &World) -> u64 {
    world.workstation.wall_clock().as_millis() as u64
}

/// Plays `story` in groups with an offset of an hour, in which one job has just been delivered.
fn play_with_offsets(story: impl AsyncFn(&World)) {
    for error in [HOUR_MILLIS, -HOUR_MILLIS] {
        play(async |world| {
            set_clocks(world, &[1, 2, 3], error);
            operator::found(world).await;
            ask(world, "XADD jobs 1 field value").await;
            ask(world, "XGROUP CREATE jobs workers 0").await;
            set_clocks(world, &[1, 2, 3], 0);
            sleep(SECOND).await;
            ask(world, "XREADGROUP GROUP workers first STREAMS jobs >").await;
            story(world).await;
        });
    }
}

/// Checks that `text` has `count` dates, all within two seconds of `expected`.
fn assert_dates(text: &str, count: usize, expected: u64) {
    let numbers = text.split(|letter: char| !letter.is_ascii_digit());
    let dates = Vec::from_iter(numbers.filter(|digits| digits.len() > 10));
    assert_eq!(dates.len(), count, "{text}");
    for date in dates {
        let error = expected.abs_diff(date.parse().unwrap());
        assert!(error < 2000, "{date} is not {expected}: {text}");
    }
}

#[test]
fn the_dates_of_xinfo_go_by_the_wall_clocks() {
    play_with_offsets(async |world| {
        assert_dates(&ask(world, "XINFO STREAM jobs FULL").await, 4, date(world));
    });
}

#[test]
fn the_dates_of_an_export_go_by_the_wall_clocks() {
    play_with_offsets(async |world| {
        let (origin, mut store) = operator::back_up(world, 1).await.unwrap();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("backup");
        archive::write(&path, origin, &mut store).unwrap();
        let mut commands = Vec::new();
        archive::export(&path, &mut commands).unwrap();
        assert_dates(str::from_utf8(&commands).unwrap(), 1, date(world));
    });
}

#[test]
fn the_date_of_a_claim_goes_by_the_wall_clocks() {
    play_with_offsets(async |world| {
        let mut client = Client::new(world);
        for (seconds, form) in [
            (100, "XCLAIM jobs workers first 0 1 TIME @"),
            (200, "MULTI;XCLAIM jobs workers first 0 1 TIME @;EXEC"),
            (
                300,
                "EVAL redis.call(unpack(ARGV)) 0 XCLAIM jobs workers first 0 1 TIME @",
            ),
        ] {
            let delivered = date(world) - seconds * 1000;
            for line in form.replace('@', &delivered.to_string()).split(';') {
                client.insist(line).await;
            }
            let pending = client.insist("XPENDING jobs workers - + 1").await;
            let idle: u64 = pending.lines().nth(2).unwrap()[1..].parse().unwrap();
            assert!(idle.abs_diff(seconds * 1000) < 1000, "{form}: {pending}");
        }
    });
}

/// Sends a command to the leader alone, in a transaction and in a script. Returns the strings among
/// the replies. `@` in the command stands for `payload`, and `#` for the number of the form.
async fn in_each_form(world: &World, command: &str, payload: &[u8]) -> Vec<Vec<u8>> {
    let address = world.host(world.leader().unwrap()).settings.listen;
    let mut connection = Connection::open(address).await.unwrap();
    let mut strings = Vec::new();
    let forms = [
        "?",
        "MULTI;?;EXEC",
        "EVAL return(redis.call(unpack(ARGV))) 0 ?",
    ];
    for (number, form) in forms.iter().enumerate() {
        let lines = form.replace('?', command).replace('#', &number.to_string());
        for line in lines.split(';') {
            let words = Vec::from_iter(line.split(' ').map(|word| match word {
                "@" => payload,
                _ => word.as_bytes(),
            }));
            let string = |reply: &Reply<'_>| match reply {
                Reply::Bulk(bytes) => Some(bytes.to_vec()),
                _ => None,
            };
            let read = |reply: &Reply<'_>| match reply {
                Reply::Array(replies) => string(&replies[0]),
                _ => string(reply),
            };
            strings.extend(connection.call(&words, read).await.unwrap());
        }
    }
    strings
}

#[test]
fn a_restored_stream_keeps_its_idle_times_in_a_group_with_another_offset() {
    let dumps = RefCell::new(Vec::new());
    play_with_offsets(async |world| {
        let payloads = in_each_form(world, "DUMP jobs", b"").await;
        assert_eq!(payloads, [&payloads[0][..]; 3]);
        dumps.borrow_mut().push((date(world), payloads[0].clone()));
    });
    let dumps = dumps.into_inner();
    // All simulations begin at the same date.
    play_with_offsets(async |world| {
        sleep(5 * SECOND).await;
        for (delivered, payload) in &dumps {
            in_each_form(world, "RESTORE copy# 0 @ REPLACE", payload).await;
            for key in ["copy0", "copy1", "copy2"] {
                let info = ask(world, &format!("XINFO STREAM {key} FULL")).await;
                assert_dates(&info, 4, *delivered);
                let pending = ask(world, &format!("XPENDING {key} workers - + 1")).await;
                let idle: u64 = pending.lines().nth(2).unwrap()[1..].parse().unwrap();
                let error = idle.abs_diff(date(world) - delivered);
                assert!(error < 1000, "{key}: {pending}");
            }
        }
    });
}

#[test]
fn scripts_follow_clocks_that_are_set_back() {
    play_with_offsets(async |world| {
        let script = ["EVAL", "return redis.call('time')[1] .. '000'", "0"];
        for error in [0, -2 * HOUR_MILLIS] {
            set_clocks(world, &[1, 2, 3], error);
            sleep(SECOND).await;
            let mut client = Client::at(world, world.leader().unwrap());
            let Answer::Reply(time) = client.send(&script).await else {
                panic!("the leader does not answer");
            };
            assert_dates(&time, 1, date(world).saturating_add_signed(error));
        }
    });
}
