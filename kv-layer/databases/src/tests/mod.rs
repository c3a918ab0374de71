//! Tests that need no server. The `databases` suite of `compat-tests` covers PostgreSQL and MariaDB.

mod address;
mod declared;
mod sqlite;
mod target;
mod unique;
mod values;
mod watermarks;
mod widening;
