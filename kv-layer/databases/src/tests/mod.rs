//! What needs no server. PostgreSQL and MariaDB are in the suite `databases` of `compat-tests`.

mod address;
mod marks;
mod sqlite;
mod target;
mod unique;
mod values;
mod widening;
