//! Questions in SQL, for the doors of HTTP and of PostgreSQL's protocol. Without the feature `sql` they are told that there is no engine.

#[cfg(not(feature = "sql"))]
mod absent;
#[cfg(feature = "sql")]
mod by_schema;
#[cfg(feature = "sql")]
mod elsewhere;
#[cfg(feature = "sql")]
mod here;
#[cfg(feature = "sql")]
mod served;
#[cfg(feature = "sql")]
mod source;

use axum::http::StatusCode;

#[cfg(not(feature = "sql"))]
pub use absent::Sql;
#[cfg(feature = "sql")]
pub use served::Sql;

/// Why a query over HTTP is not answered: the status, a word, and a sentence.
pub(super) type Unanswered = (StatusCode, &'static str, String);
