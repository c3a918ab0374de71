//! A topic's records as an Apache Iceberg table.
