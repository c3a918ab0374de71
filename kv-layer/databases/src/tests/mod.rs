//! What needs no server. PostgreSQL and MariaDB are in the suite `databases` of `compat-tests`.

mod address;
mod marks;
mod sqlite;
mod values;
