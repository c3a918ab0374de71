//! Compares every function, operator, aggregate, cast, format and order with a PostgreSQL server, on seeded random arguments.
//!
//! `WEIR_POSTGRES` is psql's connection string; `./test sql` sets it. `WEIR_SQL_SEED` is the seed, `WEIR_SQL_CASES` the number of
//! cases per signature, and `WEIR_SQL_ONLY` a comma-separated list of function or type names.

mod cases;
mod postgres;
mod samples;
mod time;

use cases::Generator;

#[test]
fn functions_and_operators_match_postgres() {
    let mut generator = Generator::new();
    postgres::compare(values::functions().flat_map(|it| generator.calls(it)).collect());
}

#[test]
fn record_formats_match_postgres() {
    postgres::compare(Generator::new().records());
}

#[test]
fn aggregates_match_postgres() {
    let mut generator = Generator::new();
    postgres::compare(values::aggregates().flat_map(|it| generator.groups(it)).collect());
}

#[test]
fn casts_formats_and_ordering_match_postgres() {
    let mut generator = Generator::new();
    postgres::compare(values::Type::all().flat_map(|it| generator.conversions(it)).collect());
}
