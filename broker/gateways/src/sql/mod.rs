//! SQL queries, for the HTTP and PostgreSQL gateways. Without the feature `sql`, every query fails with advice.

#[cfg(not(feature = "sql"))]
mod absent;
#[cfg(feature = "sql")]
mod by_schema;
#[cfg(feature = "sql")]
mod rows;
#[cfg(feature = "sql")]
mod served;
#[cfg(feature = "sql")]
mod source;

#[cfg(not(feature = "sql"))]
pub use absent::Sql;
#[cfg(feature = "sql")]
pub use served::Sql;
