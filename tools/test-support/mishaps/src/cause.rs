//! The phrases with which a message has to name the cause of a mishap, and its remedy.

/// A message passes if it contains one phrase of each list, ignoring case.
#[derive(Clone, Copy)]
pub(crate) struct Cause {
    pub(crate) name: &'static str,
    cause: &'static [&'static str],
    cure: &'static [&'static str],
}

/// Every cure that replaces the node by a new incarnation.
const REJOIN: &[&str] = &[
    "empty directory",
    "empty data directory",
    "new id",
    "new --id",
    "move_member",
];

impl Cause {
    pub(crate) const EMPTY_DIRECTORY: Self = Self {
        name: "an empty directory",
        cause: &["no data directory", "holds no node", "is empty"],
        cure: &["kv join"],
    };
    pub(crate) const LOST_STATE: Self = Self {
        name: "lost or older storage",
        cause: &[
            "older copy",
            "rolled back",
            "has lost",
            "was lost",
            "has forgotten",
            "wiped",
        ],
        cure: REJOIN,
    };
    pub(crate) const REPLACED: Self = Self {
        name: "a replaced cluster",
        cause: &["was replaced", "from a recovery"],
        cure: &["keep this directory", "keeps these names"],
    };
    pub(crate) const STILL_RUNNING: Self = Self {
        name: "an old cluster that runs",
        cause: &[
            "is still running",
            "seems to be running",
            "of the running cluster",
        ],
        cure: &["stop all"],
    };
    pub(crate) const CONTRADICTED: Self = Self {
        name: "writes that the others have lost",
        cause: &["the others have lost"],
        cure: &["keep this"],
    };
    pub(crate) const OTHER_NODE: Self = Self {
        name: "another node's directory",
        cause: &["directory belongs to", "belongs to node", "another node"],
        cure: &["own directory", "right directory"],
    };
    pub(crate) const OTHER_CLUSTER: Self = Self {
        name: "another cluster",
        cause: &[
            "another cluster",
            "another group",
            "another mesh",
            "belongs to cluster",
        ],
        cure: &["own directory", "right directory", "address"],
    };
    pub(crate) const DAMAGE: Self = Self {
        name: "a damaged file",
        cause: &["damaged"],
        cure: REJOIN,
    };
    pub(crate) const TORN_TAIL: Self = Self {
        name: "a dropped torn tail",
        cause: &["incomplete last batch"],
        cure: REJOIN,
    };
    pub(crate) const NEWER_FORMAT: Self = Self {
        name: "a newer format",
        cause: &["newer", "later release"],
        cure: &["upgrade", "start that release", "run that release"],
    };
    pub(crate) const DISK_FULL: Self = Self {
        name: "a full disk",
        cause: &["no space left", "disk is full"],
        cure: &["make room", "free some", "free space"],
    };
    pub(crate) const EXPIRED: Self = Self {
        name: "an expired certificate",
        cause: &["has expired"],
        cure: &["renew it", "replace the file"],
    };
    pub(crate) const SAME_ID: Self = Self {
        name: "a second process with a member's id",
        cause: &["same id", "is taken", "another process", "already a member"],
        cure: &[
            "another id",
            "new id",
            "new --id",
            "stop one",
            "stop the other",
        ],
    };
    pub(crate) const LOCKED: Self = Self {
        name: "a directory that is in use",
        cause: &["in use by another process"],
        cure: &["stop", "another directory"],
    };

    /// The first line that names the cause.
    pub(crate) fn mention<'a>(&self, log: &'a str) -> Option<&'a str> {
        log.lines().find(|line| has_any(line, self.cause))
    }

    /// The first line that names both the cause and the cure.
    pub(crate) fn explanation<'a>(&self, log: &'a str) -> Option<&'a str> {
        let mut lines = log.lines();
        lines.find(|line| has_any(line, self.cause) && has_any(line, self.cure))
    }
}

fn has_any(line: &str, phrases: &[&str]) -> bool {
    let line = line.to_lowercase();
    phrases.iter().any(|phrase| line.contains(phrase))
}

#[test]
fn a_message_needs_both_the_cause_and_the_cure() {
    let explains = |log| Cause::DISK_FULL.explanation(log).is_some();
    assert!(explains("started\nn1: No space left on device; make room"));
    assert!(!explains("n1: No space left on device"));
    assert!(!explains("n1: cannot write; make room"));
    assert!(!explains("make room\nn1: No space left on device"));
}
