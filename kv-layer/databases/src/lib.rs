//! Rows in SQL databases: SQLite, PostgreSQL and MySQL.
