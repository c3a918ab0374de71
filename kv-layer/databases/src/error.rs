//! Errors of database exports and imports, classified as permanent or transient.

use sqlx::error::{DatabaseError, ErrorKind};
use sqlx::mysql::MySqlDatabaseError;
use sqlx::postgres::PgDatabaseError;

/// Database error messages are truncated to this length, because they may quote whole rows.
const MAX_MESSAGE_CHARS: usize = 600;
/// `SQLITE_READONLY_ROLLBACK`: a writer crashed during a commit, and a read-only connection cannot roll it back.
const SQLITE_READONLY_ROLLBACK: &str = "776";
/// PgBouncer reports this with the code of a broken connection.
const POOLER_ERROR: &str = "unsupported startup parameter";

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an export or import failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A permanent error that the user must fix.
    #[error("{0}")]
    Wrong(String),
    /// A transient error: the database is unreachable or busy. An in-flight commit may have succeeded.
    #[error("{0}")]
    Unreachable(String),
    /// Another writer changed the table's position or columns. Nothing was written.
    #[error("another export or follower has modified the table concurrently")]
    Overtaken,
    /// A row is invalid, or could not be spooled.
    #[error(transparent)]
    Rows(#[from] files::Error),
}

/// A kind of constraint that has rejected a row.
///
/// Most callers treat it as any other [`Error::Wrong`], so the kind is encoded as the advice line of the message. A
/// database message cannot imitate that line, because [`sanitize_message`] removes line breaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Violation {
    Unique,
    ForeignKey,
    NotNull,
    Check,
}

impl Error {
    /// Whether two rows would share a value of a unique index. A later change of either row may resolve that.
    pub fn is_duplicate(&self) -> bool {
        self.violation() == Some(Violation::Unique)
    }

    pub(crate) fn violation(&self) -> Option<Violation> {
        use Violation::{Check, ForeignKey, NotNull, Unique};
        let Error::Wrong(message) = self else { return None };
        let mut kinds = [Unique, ForeignKey, NotNull, Check].into_iter();
        kinds.find(|kind| message.contains(kind.advice()))
    }
}

impl Violation {
    pub(crate) fn error(self, problem: &str) -> Error {
        Error::Wrong(format!("{problem}{}", self.advice()))
    }

    fn of(db: &dyn DatabaseError) -> Option<Self> {
        match db.kind() {
            ErrorKind::UniqueViolation | ErrorKind::ExclusionViolation => Some(Violation::Unique),
            ErrorKind::ForeignKeyViolation => Some(Violation::ForeignKey),
            ErrorKind::NotNullViolation => Some(Violation::NotNull),
            ErrorKind::CheckViolation => Some(Violation::Check),
            _ => None,
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Violation::Unique => {
                "\n  two rows need the same unique value: change or delete one of them, or drop the index"
            }
            Violation::ForeignKey => "\n  change the row, or the rows on the other side of the foreign key",
            Violation::NotNull => "\n  add the field to the row, or give the column a default",
            Violation::Check => "\n  change the row, or the check constraint",
        }
    }
}

impl From<sqlx::Error> for Error {
    fn from(problem: sqlx::Error) -> Self {
        match &problem {
            sqlx::Error::Database(db) if db.code().as_deref() == Some(SQLITE_READONLY_ROLLBACK) => Error::Unreachable(
                "a writer crashed during a transaction, and the next writer must roll it back: start one, or read the file once \
                 with sqlite3"
                    .to_owned(),
            ),
            sqlx::Error::Database(db) if is_row_security_error(&**db) => Error::Wrong(format!(
                "{}\n  row-level security may hide rows from this user: connect as a role with BYPASSRLS, or accept the visible \
                 rows by adding options=-c%20row_security=on to the URL",
                describe(&**db)
            )),
            sqlx::Error::Database(db) if db.message().starts_with(POOLER_ERROR) => Error::Wrong(format!(
                "{}\n  the connection pooler does not forward it: remove it from the URL and from PGOPTIONS, and use --schema or \
                 ALTER ROLE ... SET",
                describe(&**db)
            )),
            sqlx::Error::Database(db) if is_transient(&**db) => Error::Unreachable(describe(&**db)),
            sqlx::Error::Database(db) => match Violation::of(&**db) {
                Some(violation) => violation.error(&describe(&**db)),
                None => Error::Wrong(describe(&**db)),
            },
            sqlx::Error::Io(problem) => Error::Unreachable(format!("connection failed: {problem}")),
            sqlx::Error::Protocol(_) | sqlx::Error::Tls(_) => Error::Unreachable(sanitize_message(&problem.to_string())),
            sqlx::Error::Configuration(cause) if cause.to_string().contains("RSA") => {
                Error::Wrong("this authentication method requires TLS: add ?sslmode=verify_identity to the URL".to_owned())
            }
            _ => Error::Wrong(sanitize_message(&problem.to_string())),
        }
    }
}

fn is_row_security_error(db: &dyn DatabaseError) -> bool {
    db.try_downcast_ref().and_then(PgDatabaseError::routine) == Some("check_enable_rls")
}

/// Whether a retry may succeed: shutdown, startup, exhausted resources, demotion to a replica, lock conflicts or a
/// closed connection.
fn is_transient(db: &dyn DatabaseError) -> bool {
    if let Some(db) = db.try_downcast_ref::<PgDatabaseError>() {
        let transient = ["08", "40", "53", "57", "25006", "25P03", "55P03"];
        return transient.iter().any(|code| db.code().starts_with(code));
    }
    if let Some(db) = db.try_downcast_ref::<MySqlDatabaseError>() {
        let transient = [
            1040, 1047, 1053, 1158, 1159, 1160, 1161, 1180, 1203, 1205, 1213, 1290, 1317, 1836, 1927, 4031,
        ];
        return transient.contains(&db.number());
    }
    // SQLite's "busy" and "locked".
    let code = db.code().and_then(|code| code.parse::<u32>().ok());
    code.is_some_and(|code| matches!(code & 0xff, 5 | 6))
}

fn describe(db: &dyn DatabaseError) -> String {
    let detail = db.try_downcast_ref().and_then(PgDatabaseError::detail);
    let detail = detail.map(|detail| format!(" ({detail})")).unwrap_or_default();
    sanitize_message(&format!("database error: {}{detail}", db.message()))
}

fn sanitize_message(text: &str) -> String {
    let letters = text.chars().take(MAX_MESSAGE_CHARS);
    letters.map(|it| if it.is_control() { ' ' } else { it }).collect()
}
