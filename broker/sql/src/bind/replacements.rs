//! Errors that name PostgreSQL's form of what other SQL dialects have.

use datafusion::sql::sqlparser::ast::Function;
use values::Value;

use super::invalid;
use crate::tree::Scalar;
use crate::{Fault, Result};

pub(super) fn check_function(name: &str, call: &Function) -> Result<()> {
    let replacement = match name {
        "nvl" | "ifnull" => "coalesce",
        "nvl2" => "CASE",
        "median" | "approx_median" => "percentile_cont(0.5) WITHIN GROUP (ORDER BY x)",
        "approx_percentile_cont" | "quantile_cont" => "percentile_cont(fraction) WITHIN GROUP (ORDER BY x)",
        "percentile_cont" if call.within_group.is_empty() => "percentile_cont(fraction) WITHIN GROUP (ORDER BY x)",
        "approx_distinct" => "count(DISTINCT x)",
        "first_value" | "last_value" | "nth_value" if call.over.is_none() => "OVER, or (array_agg(x ORDER BY y))[n]",
        "struct" | "named_struct" => "row or jsonb_build_object",
        "get_field" => "(record).name, or -> for JSON",
        "arrow_typeof" => "pg_typeof",
        "from_unixtime" | "to_timestamp_seconds" => "to_timestamp",
        "to_timestamp_millis" => "to_timestamp(x / 1000.0)",
        "to_unixtime" => "extract(epoch FROM x)",
        _ => return Ok(()),
    };
    Err(invalid(
        "42883",
        format!("function {name} does not exist in this form; use {replacement}"),
    ))
}

/// PostgreSQL would copy the `%` of a `strftime` pattern, and read its letters as other fields.
pub(super) fn check_time_pattern(pattern: &Scalar) -> Result<()> {
    let is_field = |rest: &str| rest.starts_with(char::is_alphabetic);
    match pattern.as_constant() {
        Some(Value::Text(text)) if text.split('%').skip(1).any(is_field) => Err(Fault::Unsupported
            .because("strftime patterns are not supported; write 'YYYY-MM-DD HH24:MI:SS' for '%Y-%m-%d %H:%M:%S'")),
        _ => Ok(()),
    }
}
