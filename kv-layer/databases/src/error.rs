//! Why rows cannot be carried, and whether that may pass.

use sqlx::error::{DatabaseError, ErrorKind};
use sqlx::mysql::MySqlDatabaseError;
use sqlx::postgres::PgDatabaseError;

/// So many characters of what a database says are shown: it may repeat whole rows.
const SHOWN: usize = 600;
/// SQLite's code for a file whose writer has died in a commit, at one who only reads.
const HALF_WRITTEN: &str = "776";
/// PgBouncer reports this with the code of a broken connection.
const POOLER_REFUSAL: &str = "unsupported startup parameter";

/// A value, or why there is none.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why rows cannot be carried.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Somebody has to change something.
    #[error("{0}")]
    Wrong(String),
    /// The database does not answer, or not now. A commit that was under way may have been done.
    #[error("{0}")]
    Away(String),
    /// The table is not where its writer has left it. Nothing was written.
    #[error("another export or follower has modified the table concurrently")]
    Overtaken,
    /// A row is wrong, or cannot be kept meanwhile.
    #[error(transparent)]
    Rows(#[from] files::Error),
}

/// A kind of constraint that has rejected a row.
///
/// [`Error`] is released and cannot grow, so the kind travels as the advice in the message. A database cannot imitate that line,
/// because [`printable`] removes its line breaks.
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

    fn of(said: &dyn DatabaseError) -> Option<Self> {
        match said.kind() {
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
            sqlx::Error::Database(said) if said.code().as_deref() == Some(HALF_WRITTEN) => Error::Away(
                "a writer crashed during a transaction, and the next writer must roll it back: start one, or read the file once \
                 with sqlite3"
                    .to_owned(),
            ),
            sqlx::Error::Database(said) if is_row_security(&**said) => Error::Wrong(format!(
                "{}\n  row-level security may hide rows from this user: connect as a role with BYPASSRLS, or accept the visible \
                 rows by adding options=-c%20row_security=on to the URL",
                words(&**said)
            )),
            sqlx::Error::Database(said) if said.message().starts_with(POOLER_REFUSAL) => Error::Wrong(format!(
                "{}\n  the connection pooler does not forward it: remove it from the URL and from PGOPTIONS, and use --schema or \
                 ALTER ROLE ... SET",
                words(&**said)
            )),
            sqlx::Error::Database(said) if may_pass(&**said) => Error::Away(words(&**said)),
            sqlx::Error::Database(said) => match Violation::of(&**said) {
                Some(violation) => violation.error(&words(&**said)),
                None => Error::Wrong(words(&**said)),
            },
            sqlx::Error::Io(problem) => Error::Away(format!("connection failed: {problem}")),
            sqlx::Error::Protocol(_) | sqlx::Error::Tls(_) => Error::Away(printable(&problem.to_string())),
            sqlx::Error::Configuration(why) if why.to_string().contains("RSA") => {
                Error::Wrong("this authentication method requires TLS: add ?sslmode=verify_identity to the URL".to_owned())
            }
            _ => Error::Wrong(printable(&problem.to_string())),
        }
    }
}

fn is_row_security(said: &dyn DatabaseError) -> bool {
    said.try_downcast_ref().and_then(PgDatabaseError::routine) == Some("check_enable_rls")
}

/// Servers that stop, start, are full or have become replicas; locks; connections that were ended.
fn may_pass(said: &dyn DatabaseError) -> bool {
    if let Some(said) = said.try_downcast_ref::<PgDatabaseError>() {
        let passing = ["08", "40", "53", "57", "25006", "25P03", "55P03"];
        return passing.iter().any(|code| said.code().starts_with(code));
    }
    if let Some(said) = said.try_downcast_ref::<MySqlDatabaseError>() {
        let passing = [
            1040, 1047, 1053, 1158, 1159, 1160, 1161, 1180, 1203, 1205, 1213, 1290, 1317, 1836, 1927, 4031,
        ];
        return passing.contains(&said.number());
    }
    // SQLite's "busy" and "locked".
    let code = said.code().and_then(|code| code.parse::<u32>().ok());
    code.is_some_and(|code| matches!(code & 0xff, 5 | 6))
}

fn words(said: &dyn DatabaseError) -> String {
    let detail = said.try_downcast_ref().and_then(PgDatabaseError::detail);
    let detail = detail.map(|detail| format!(" ({detail})")).unwrap_or_default();
    printable(&format!("database error: {}{detail}", said.message()))
}

fn printable(text: &str) -> String {
    let letters = text.chars().take(SHOWN);
    letters.map(|it| if it.is_control() { ' ' } else { it }).collect()
}
