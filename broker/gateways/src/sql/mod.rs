//! SQL queries, for the HTTP and PostgreSQL gateways. Without the feature `sql`, every query fails with advice.

#[cfg(feature = "sql")]
mod engine;
#[cfg(not(feature = "sql"))]
mod not_built;
#[cfg(feature = "sql")]
mod point;
#[cfg(feature = "sql")]
mod rows;
#[cfg(feature = "sql")]
mod schema_decoder;
#[cfg(feature = "sql")]
mod source;

#[cfg(feature = "sql")]
pub use engine::Sql;
#[cfg(not(feature = "sql"))]
pub use not_built::Sql;
