//! The kinds and texts of storage errors.

use std::io::{self, ErrorKind};

use node_io::Error;

#[test]
fn a_storage_error_keeps_its_kind_and_its_text_as_an_io_error() {
    use ErrorKind::{
        InvalidData, InvalidInput, Other, PermissionDenied, QuotaExceeded, Unsupported,
    };
    let source = |kind| io::Error::new(kind, "no");
    let newer = Error::NewerFormat {
        file: "vote".into(),
        version: 2,
    };
    let foreign = Error::Foreign {
        found: "kv".into(),
        wanted: "mesh".into(),
    };
    for (error, kind, text) in [
        (
            Error::io("vote")(source(PermissionDenied)),
            PermissionDenied,
            "cannot use vote: no",
        ),
        (
            Error::io("vote")(source(QuotaExceeded)),
            QuotaExceeded,
            "full, at vote: no; free",
        ),
        (
            Error::damaged("vote", 7, "cut"),
            InvalidData,
            "vote is damaged at byte 7: cut;",
        ),
        (newer, Unsupported, "vote has format version 2"),
        (foreign, InvalidInput, "belongs to kv, not to mesh"),
        (
            Error::Failed(Some(source(PermissionDenied))),
            PermissionDenied,
            "written: no; repair the disk",
        ),
        (Error::Failed(None), Other, "written; repair the disk"),
        (Error::Misuse("a rule"), InvalidInput, "a rule"),
    ] {
        assert_eq!(error.is_full(), kind == QuotaExceeded, "{error}");
        let error = io::Error::from(error);
        assert_eq!(error.kind(), kind, "{error}");
        assert!(error.to_string().contains(text), "{error}");
    }
}
