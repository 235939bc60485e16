//! `kv status`: a table of all members, each row as reported by that member.
//!
//! One member is asked for the member list, and then all are queried concurrently. The leader's
//! view of their progress is added. So a row shows both a node's own state and whether it is
//! reachable: a partitioned node still reports its old role, while the leader shows how long it has
//! been silent.

use std::collections::BTreeMap;

use anyhow::{anyhow, bail};
use tokio::task::JoinSet;

use crate::base::endpoint::Endpoint;
use crate::io::access::Access;
use crate::io::status::Member;
pub use crate::io::status::Status;
use crate::replicate::founding::Founding;
use crate::replicate::timekeeping::describe_skew;

/// Queries all members of the group that `member` belongs to, and returns the table as text.
///
/// # Errors
/// `member` does not answer, or the members belong to different groups. If another member does not
/// answer, the table says so.
pub async fn table(member: &Endpoint, access: &Access) -> anyhow::Result<String> {
    let first = Status::of(member, access).await?;
    let mut queries = JoinSet::new();
    for other in &first.members {
        let id = other.id.clone();
        let access = access.clone();
        let address = other.field("client").map(str::to_owned);
        queries.spawn(async move {
            let status = match address.as_deref().map(str::parse) {
                Some(Ok(address)) => Status::of(&address, &access).await,
                _ => Err(anyhow!("its address is not known")),
            };
            (id, status.map_err(|error| format!("{error:#}")))
        });
    }

    let answers = queries.join_all().await.into_iter().collect();
    check_one_group(&first, &answers)?;
    Ok(draw(&first, &answers))
}

/// Fails if a node at a member's address belongs to another group than the first node that was
/// asked.
fn check_one_group(first: &Status, answers: &Answers) -> anyhow::Result<()> {
    let group = |status: &Status| status.field("group").unwrap_or("?").to_owned();
    for (id, status) in answers {
        if let Ok(other) = status
            && group(other) != group(first)
        {
            bail!(
                "this member belongs to group {}, but the node at the address of its node {id} belongs \
                 to group {}, so clients may write to both; stop the nodes of the group that a \
                 restore or a recovery was to replace",
                group(first),
                group(other)
            );
        }
    }
    Ok(())
}

/// Each member's status, or the reason why there is none, by its id.
type Answers = BTreeMap<String, Result<Status, String>>;

/// Formats a heading, a row for each member, and notes. `first` is the status of the member that
/// was asked first.
fn draw(first: &Status, answers: &Answers) -> String {
    let statuses = answers.values().flatten();
    let leaders = statuses.filter(|status| status.field("role") == Some("leader"));
    // A deposed leader may not know it yet, so believe the one with the highest term.
    let leader = leaders.max_by_key(|status| status.number("term"));
    // The status from which the member list is taken.
    let reference = leader.unwrap_or(first);

    let mut out = format!("group {}", reference.field("group").unwrap_or("?"));
    out += &match leader {
        Some(leader) => format!(
            ", led by node {} in term {}\n",
            leader.field("id").unwrap_or("?"),
            leader.field("term").unwrap_or("?")
        ),
        None => ", and no reachable member is its leader\n".into(),
    };

    // The less obvious columns:
    // - standing: the role in the configuration, such as voter or learner.
    // - mode: how the leader replicates to the member, such as probing.
    // - contact: the time since the leader last heard from the member.
    // - window: how full the member's in-memory log is.
    // - version, reads: the version of operations in the log, and the latest that it can decode.
    let headers = [
        "id",
        "standing",
        "role",
        "term",
        "commit",
        "applied",
        "lag",
        "mode",
        "contact",
        "window",
        "snapshot",
        "version",
        "reads",
        "clients at",
        "release",
    ];
    let mut rows = Vec::new();

    let mut notes = Vec::from_iter(reference.field("health").map(str::to_owned));
    notes.extend(
        reference
            .field("succession")
            .map(|text| format!("this group is a {text}")),
    );
    let conflict = answers
        .values()
        .flatten()
        .find_map(|status| status.field("conflict"));
    notes.extend(conflict.map(|text| format!("alarm: {text}")));
    if let Some(Ok(Founding::Restoring { members, .. })) =
        reference.field("founding").map(str::parse)
    {
        notes.push(format!(
            "the restored group takes no write until all of the nodes {members:?} vote"
        ));
    }

    for member in &reference.members {
        let own = match answers.get(&member.id) {
            Some(Ok(status)) => Some(status),
            Some(Err(text)) => {
                notes.push(format!("node {} does not answer: {text}", member.id));
                None
            }
            None => None,
        };
        rows.push(row(member, own));
    }

    notes.extend(alarm_notes(answers));
    notes.extend(clock_notes(reference, answers));
    notes.extend(differing_options(answers));
    out += &draw_rows(headers, rows);
    out.extend(notes.into_iter().map(|note| note + "\n"));
    out
}

/// A note on each mistake that keeps a node's peers from connecting.
fn alarm_notes(answers: &Answers) -> Vec<String> {
    let mut notes = Vec::new();
    for (id, status) in answers {
        let Ok(status) = status else { continue };
        let alarms = node_io::peer::Alarm::NAMES.iter();
        let alarms = alarms.filter_map(|name| status.field(name));
        notes.extend(alarms.map(|alarm| format!("alarm at node {id}: {alarm}")));
    }
    notes
}

/// A note on each wrong wall clock, and on an offset of the group's time.
fn clock_notes(reference: &Status, answers: &Answers) -> Vec<String> {
    let millis = |status: &Status, name| status.field(name)?.parse::<i64>().ok();
    let mut notes = Vec::new();
    for (id, status) in answers {
        if let Ok(status) = status
            && status.field("clock") == Some("wrong")
            && let Some(skew) = millis(status, "clock-skew-ms")
        {
            notes.push(format!(
                "alarm: the wall clock of node {id} is {}",
                describe_skew(skew)
            ));
        }
    }
    if let Some(offset) = millis(reference, "clock-offset-ms").filter(|offset| *offset != 0) {
        let seconds = offset as f64 / 1000.0;
        notes.push(format!("the group's time differs from its wall clocks by {seconds:+.1} s, and approaches them slowly"));
    }
    notes
}

/// A note on each option in which members differ.
fn differing_options(answers: &Answers) -> Vec<String> {
    let mut options = BTreeMap::<&str, Vec<(&str, &str)>>::new();
    for (id, status) in answers {
        let fields = status.iter().flat_map(|status| &status.fields);
        for (name, value) in fields.filter(|(name, _)| name.starts_with("--")) {
            options.entry(name).or_default().push((id, value));
        }
    }
    options.retain(|_, values| values.iter().any(|(_, value)| *value != values[0].1));
    let notes = options.into_iter().map(|(name, values)| {
        let values = values
            .iter()
            .map(|(id, value)| format!("{value} at node {id}"));
        format!(
            "the members differ in {name}: {}",
            Vec::from_iter(values).join(", ")
        )
    });
    notes.collect()
}

/// One member's row. `member` is the leader's view of it, or the first node's if there is no
/// leader. `own` is the member's own status, if it answered.
fn row(member: &Member, own: Option<&Status>) -> [Option<String>; 15] {
    let own_field = |name| own?.field(name);
    let window = own.and_then(|own| {
        let used = own.number("window-used")?;
        let len = own.number("window")?;
        Some(format!("{}%", used.saturating_mul(100).checked_div(len)?))
    });
    let contact = member
        .field("contact-ms")
        .map(|millis| format!("{millis} ms"));

    [
        Some(member.id.as_str()),
        Some(&member.standing.to_lowercase()),
        own_field("role"),
        own_field("term"),
        own_field("commit"),
        own_field("applied"),
        member.field("lag"),
        member.field("mode"),
        contact.as_deref(),
        window.as_deref(),
        own_field("snapshot"),
        own_field("version"),
        own_field("reads"),
        member.field("client"),
        own_field("release"),
    ]
    .map(|cell| cell.map(str::to_owned))
}

/// Formats a table, with each column padded to its widest cell. An unknown value is shown as `-`.
pub(super) fn draw_rows<const COLUMNS: usize>(
    headers: [&str; COLUMNS],
    rows: Vec<[Option<String>; COLUMNS]>,
) -> String {
    let mut lines = vec![String::new(); 1 + rows.len()];
    for (column, header) in headers.into_iter().enumerate() {
        let cells = rows.iter().map(|row| row[column].as_deref().unwrap_or("-"));
        let width = cells.clone().map(str::len).fold(header.len(), usize::max);
        for (line, cell) in lines.iter_mut().zip([header].into_iter().chain(cells)) {
            *line += &format!("{cell:width$}  ");
        }
    }
    lines
        .iter()
        .flat_map(|line| [line.trim_end(), "\n"])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use resp::reply::Reply;

    fn status(id: u64, role: &str, term: u64, members: &[&str]) -> Status {
        let fields = [
            ("group", "ab".to_owned()),
            ("id", id.to_string()),
            ("role", role.to_owned()),
            ("term", term.to_string()),
            ("commit", "9".to_owned()),
            ("applied", "8".to_owned()),
            ("window", "200".to_owned()),
            ("window-used", "50".to_owned()),
            ("snapshot", "5".to_owned()),
            ("version", "1".to_owned()),
            ("reads", "2".to_owned()),
            ("release", "9".to_owned()),
        ];
        Status {
            fields: fields.map(|(name, value)| (name.to_owned(), value)).into(),
            members: members
                .iter()
                .map(|line| Member::parse(line).unwrap())
                .collect(),
        }
    }

    #[test]
    fn each_row_is_what_the_member_says_and_what_the_leader_sees() {
        let members = [
            "1 Voter incarnation 0 peer a:1 client a:2",
            "2 Voter incarnation 7 peer b:1 client b:2 contact-ms 12 match 7 mode probing lag 2",
            "3 Learner incarnation 8 peer c:1 client c:2 lag 9",
        ];
        let old = status(2, "leader", 3, &["2 Voter client b:2"]);
        let leader = status(1, "leader", 4, &members);
        let first = status(2, "follower", 4, &members[..2]);
        let answers: Answers = [
            ("1".to_owned(), Ok(leader)),
            ("2".to_owned(), Ok(old)),
            ("3".to_owned(), Err("c:2: refused".to_owned())),
        ]
        .into();
        let lines = [
            "group ab, led by node 1 in term 4",
            "id  standing  role    term  commit  applied  lag  mode     contact  window  snapshot  version  reads  clients at  release",
            "1   voter     leader  4     9       8        -    -        -        25%     5         1        2      a:2         9",
            "2   voter     leader  3     9       8        2    probing  12 ms    25%     5         1        2      b:2         9",
            "3   learner   -       -     -       -        9    -        -        -       -         -        -      c:2         -",
            "node 3 does not answer: c:2: refused",
            "",
        ];
        assert_eq!(draw(&first, &answers), lines.join("\n"));
        let lone = [("2".to_owned(), Ok(first.clone()))].into();
        let text = draw(&first, &lone);
        assert!(
            text.starts_with("group ab, and no reachable member is its leader\n"),
            "{text}"
        );
    }

    #[test]
    fn members_of_different_groups_are_an_error() {
        let first = status(1, "leader", 4, &[]);
        let mut other = status(2, "leader", 1, &[]);
        assert!(check_one_group(&first, &[("2".into(), Ok(other.clone()))].into()).is_ok());
        other.fields.insert("group".into(), "cd".into());
        let error = check_one_group(&first, &[("2".into(), Ok(other))].into()).unwrap_err();
        assert!(
            error.to_string().contains("node 2 belongs to group cd"),
            "{error}"
        );
    }

    #[test]
    fn what_is_no_status_is_refused() {
        for reply in [Reply::Null, Reply::Error(b"NOAUTH"), Reply::Bulk(b"x")] {
            assert!(Status::parse(&reply).is_err(), "{reply:?}");
        }
        let odd = Reply::Array(vec![Reply::Integer(1), Reply::Bulk(b"x")]);
        assert!(Status::parse(&odd).is_err());
        let odd = Reply::Array(vec![
            Reply::Bulk(b"members"),
            Reply::Array(vec![Reply::Bulk(b"1")]),
        ]);
        assert!(Status::parse(&odd).is_err());
    }
}
