//! Generates test cases, each with a query for PostgreSQL and Weir's result for it.

mod limits;
mod records;

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use values::{Aggregate, Call, Error, Function, Objects, Result, Session, Signature, Type, Value, Zone};

use crate::postgres::{Case, quote};
use crate::samples;

const ZONES: &[&str] = &[
    "UTC",
    "UTC",
    "Europe/Berlin",
    "America/New_York",
    "Asia/Kolkata",
    "Australia/Lord_Howe",
    "America/Sao_Paulo",
];

pub(crate) struct Generator {
    random: StdRng,
    count: u64,
    only: Option<String>,
    zone: &'static str,
    session: Session,
}

struct NoObjects;

impl Objects for NoObjects {
    fn oid(&self, of: Type, _: &str) -> Result<i64> {
        Err(Error::unsupported(of))
    }

    fn name(&self, _: Type, _: i64) -> Option<String> {
        None
    }
}

/// Whether cases are generated for a type. The aliases of `oid` need a catalog, and records cannot be read from text.
fn is_sampled(of: Type) -> bool {
    let of = of.element().unwrap_or(of);
    of != Type::Record && (of == Type::Oid || !of.is_oid())
}

/// The SQL name without the default length of `character`.
fn name(of: Type) -> String {
    of.to_string()
        .replace("character varying", "varchar")
        .replace("character", "bpchar")
}

/// Returns SQL that prints an expression's type and its text or `NULL`.
fn show_sql(expression: &str) -> String {
    format!(
        "concat(pg_typeof({expression}), ' ', case when num_nulls({expression}) = 1 then 'NULL' else concat({expression}) end)"
    )
}

impl Generator {
    /// Generates cases with `build`, which returns a query and Weir's result for it.
    pub(crate) fn custom(
        &mut self,
        name: &str,
        build: impl Fn(&mut StdRng, &Session) -> (String, Result<String>),
    ) -> Vec<Case> {
        self.repeat(name, true, |this| {
            let (query, ours) = build(&mut this.random, &this.session);
            Some(this.case(name.to_owned(), query, ours))
        })
    }

    pub(crate) fn new() -> Self {
        let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
        let session = Session {
            zone: Zone::default(),
            now: 0,
            max_value_bytes: 1 << 20,
            objects: Arc::new(NoObjects),
        };
        Generator {
            random: StdRng::seed_from_u64(number("WEIR_SQL_SEED", 0)),
            count: number("WEIR_SQL_CASES", 40),
            only: std::env::var("WEIR_SQL_ONLY").ok(),
            zone: "UTC",
            session,
        }
    }

    pub(crate) fn calls(&mut self, function: &Function) -> Vec<Case> {
        let is_comparable = !function.is_volatile && !samples::depends_on_clock(function);
        self.repeat(function.name, is_comparable, |this| {
            let (types, returns) = this.types(&function.signature)?;
            let (texts, arguments) = this.arguments(function.name, &types);
            let call = Call {
                types: &types,
                returns,
                session: &this.session,
            };
            let result = match function.is_strict && arguments.iter().any(Value::is_null) {
                true => Ok(Value::Null),
                false => (function.body)(&arguments, &call),
            };
            let expression = match (function.name.starts_with(char::is_alphabetic), &texts[..]) {
                (false, [array, at]) if function.name == "[]" => format!("({array})[{at}]"),
                (false, [array, from, to]) => format!("({array})[{from}:{to}]"),
                (false, [array]) if function.name == "_pg_expandarray" => {
                    format!("information_schema._pg_expandarray({array})")
                }
                (false, [only]) => format!("({} {only})", function.name),
                (false, [left, right]) => format!("({left} {} {right})", function.name),
                _ => format!("pg_catalog.{}({})", function.name, texts.join(", ")),
            };
            let group = format!("{}{types:?}", function.name);
            Some(match function.returns_set {
                true => this.rows(group, function, &expression, &call, result),
                false => this.case(
                    group,
                    format!("select {}", show_sql(&expression)),
                    result.and_then(|it| this.show(returns, &it)),
                ),
            })
        })
    }

    fn rows(
        &self,
        group: String,
        function: &Function,
        expression: &str,
        call: &Call<'_>,
        result: Result<Value>,
    ) -> Case {
        let actual = |(name, of): &(&'static str, Type)| match of {
            Type::AnyElement => (*name, call.types[0].element().unwrap()),
            _ => (*name, *of),
        };
        let columns = match function.columns {
            [] => vec![("f", call.returns)],
            columns => columns.iter().map(actual).collect(),
        };
        let shown: Vec<_> = columns.iter().map(|(name, _)| show_sql(&format!("f.{name}"))).collect();
        let query = format!(
            "select coalesce(string_agg(concat_ws(', ', {}), '; '), '') from {expression} f",
            shown.join(", ")
        );
        let row = |row: &Value| {
            let values = if columns.len() > 1 {
                row.array()
            } else {
                std::slice::from_ref(row)
            };
            let each = columns.iter().zip(values).map(|((_, of), value)| self.show(*of, value));
            Ok(each.collect::<Result<Vec<_>>>()?.join(", "))
        };
        let ours = result.and_then(|rows| match rows {
            Value::Null => Ok(String::new()),
            rows => Ok(rows.array().iter().map(row).collect::<Result<Vec<_>>>()?.join("; ")),
        });
        self.case(group, query, ours)
    }

    pub(crate) fn groups(&mut self, aggregate: &Aggregate) -> Vec<Case> {
        self.repeat(aggregate.name, true, |this| {
            let (types, returns) = this.types(&aggregate.signature)?;
            let rows = (0..this.random.random_range(1..6)).map(|_| this.arguments(aggregate.name, &types));
            let mut rows: Vec<_> = rows.collect();
            let (last, kept) = (
                types.len() - 1,
                this.random
                    .random_range(0..=rows.len())
                    .max(usize::from(this.random.random_bool(0.8))),
            );
            rows.truncate(kept.max(1));
            let columns: Vec<_> = (1..=types.len()).map(|at| format!("column{at}")).collect();
            let mut expression = format!("{}({})", aggregate.name, columns.join(", "));
            if aggregate.is_ordered_set {
                let (texts, values) = rows[0].clone();
                expression = format!(
                    "{}({}) within group (order by {})",
                    aggregate.name,
                    texts[..last].join(", "),
                    columns[last]
                );
                rows.iter_mut()
                    .for_each(|row| row.1[..last].clone_from_slice(&values[..last]));
                rows.sort_by(|one, other| values::compare(types[last], &one.1[last], &other.1[last]));
            }
            let list: Vec<_> = rows
                .iter()
                .map(|(texts, _)| format!("({})", texts.join(", ")))
                .collect();
            let query = format!(
                "select {} from (values {}) t where {}",
                show_sql(&expression),
                list.join(", "),
                kept > 0
            );
            let (mut state, call) = (
                (aggregate.start)(),
                Call {
                    types: &types,
                    returns,
                    session: &this.session,
                },
            );
            let mut added = rows[..kept]
                .iter()
                .filter(|(_, row)| !row[..aggregate.strict_arguments].iter().any(Value::is_null));
            let result = added
                .try_for_each(|(_, row)| state.add(row, &call))
                .and_then(|()| state.result(&call));
            Some(this.case(
                format!("{}{types:?}", aggregate.name),
                query,
                result.and_then(|it| this.show(returns, &it)),
            ))
        })
    }

    /// Generates cases for one type's input, output, binary format, comparison and casts.
    pub(crate) fn conversions(&mut self, of: Type) -> Vec<Case> {
        let targets: Vec<_> = Type::all()
            .filter(|to| is_sampled(*to) && values::coercion(of, *to).is_some())
            .collect();
        let (only, mut cases) = (of.short_name(), Vec::new());
        for _ in 0..if of.element().is_some() { 1 } else { 6 } {
            cases.extend(self.repeat(&only, is_sampled(of), |this| {
                let text = samples::input(of, &mut this.random);
                let ours = values::from_text(of, &text, &this.session).and_then(|it| this.show(of, &it));
                Some(this.case(
                    format!("{of} input"),
                    format!("select {}", show_sql(&format!("{}::{}", quote(&text), name(of)))),
                    ours,
                ))
            }));
            cases.extend(self.repeat(&only, is_sampled(of), |this| {
                let to = *targets.choose(&mut this.random)?;
                let (text, value) = this.argument(of, |random| {
                    samples::input(if of.category() == 'S' { to } else { of }, random)
                });
                let modifiers = samples::modifiers(to, &mut this.random);
                let ours = values::cast(&value, of, to, &this.session);
                let ours = ours.and_then(|it| values::apply_modifiers(it, to, &modifiers, &this.session));
                let list = format!("{modifiers:?}")
                    .replace('[', "(")
                    .replace(']', ")")
                    .replace("()", "");
                let target = if modifiers.is_empty() {
                    name(to)
                } else {
                    format!("{}{list}", to.short_name())
                };
                let query = format!("select {}", show_sql(&format!("{text}::{target}")));
                Some(this.case(format!("{of} to {to}"), query, ours.and_then(|it| this.show(to, &it))))
            }));
        }
        cases.extend(self.repeat(&only, is_sampled(of), |this| this.binary(of)));
        cases.extend(self.repeat(&only, is_sampled(of) && values::is_ordered(of), |this| this.order(of)));
        cases
    }

    fn binary(&mut self, of: Type) -> Option<Case> {
        let (text, value) =
            Some(self.argument(of, |random| samples::input(of, random))).filter(|it| !it.1.is_null())?;
        let mut bytes = Vec::new();
        let ours = values::to_binary(of, &value, &self.session, &mut bytes).and_then(|()| {
            let read = values::from_binary(of, &bytes, &self.session)?;
            assert_eq!(
                self.show(of, &read),
                self.show(of, &value),
                "the binary format of {text}"
            );
            Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
        });
        let send = match of {
            Type::Array(_) => "array_send".to_owned(),
            Type::Numeric | Type::Uuid | Type::Json | Type::Jsonb => format!("{}_send", of.short_name()),
            _ if matches!(of.category(), 'D' | 'T') => format!("{}_send", of.short_name()),
            _ => format!("{}send", of.short_name()),
        };
        Some(self.case(
            format!("{of} binary"),
            format!("select encode({send}({text}), 'hex')"),
            ours,
        ))
    }

    fn order(&mut self, of: Type) -> Option<Case> {
        let (texts, pair) = Some(self.arguments("<", &[of, of])).filter(|it| !it.1.iter().any(Value::is_null))?;
        let order = values::compare(of, &pair[0], &pair[1]);
        let mut keys = [Vec::new(), Vec::new()];
        pair.iter()
            .zip(&mut keys)
            .for_each(|(value, key)| values::sort_key(of, value, key));
        assert_eq!(keys[0].cmp(&keys[1]), order, "the sort keys of {texts:?}");
        let query = format!(
            "select case when {0} < {1} then 'Less' when {0} = {1} then 'Equal' else 'Greater' end",
            texts[0], texts[1]
        );
        Some(self.case(format!("{of} order"), query, Ok(format!("{order:?}"))))
    }

    fn repeat(&mut self, name: &str, is_wanted: bool, mut case: impl FnMut(&mut Self) -> Option<Case>) -> Vec<Case> {
        let is_wanted = is_wanted
            && self
                .only
                .as_ref()
                .is_none_or(|only| only.split(',').any(|it| it == name));
        let cases = (0..if is_wanted { self.count } else { 0 }).filter_map(|_| {
            self.zone = ZONES.choose(&mut self.random)?;
            self.session.zone = Zone::parse(self.zone).unwrap();
            case(self)
        });
        cases.collect()
    }

    /// Concrete argument types, and the result type.
    fn types(&mut self, signature: &Signature) -> Option<(Vec<Type>, Type)> {
        // `"char"` converts to `text` implicitly, which makes some polymorphic calls ambiguous.
        let is_wanted = |it: &Type| is_sampled(*it) && it.element().unwrap_or(*it) != Type::Char;
        let all: Vec<_> = Type::all().filter(is_wanted).collect();
        let element = all.choose(&mut self.random).map(|it| it.element().unwrap_or(*it))?;
        let mut declared = signature.arguments.to_vec();
        if signature.is_variadic {
            declared.resize(declared.len() + self.random.random_range(0..4), *declared.last()?);
        }
        let mut actual = |declared: Type| match declared {
            Type::Any => all.choose(&mut self.random).copied(),
            Type::AnyElement | Type::AnyNonArray => Some(element),
            Type::AnyArray => element.array(),
            _ => Some(declared),
        };
        let types: Vec<_> = declared.into_iter().map(&mut actual).collect::<Option<_>>()?;
        let returns = actual(signature.returns)?;
        types.iter().all(|it| is_sampled(*it)).then_some((types, returns))
    }

    fn arguments(&mut self, function: &str, types: &[Type]) -> (Vec<String>, Vec<Value>) {
        let each = (0..types.len())
            .map(|at| self.argument(types[at], |random| samples::argument(function, types, at, random)));
        each.unzip()
    }

    /// Returns a random valid value or NULL, both as a SQL literal and as a `Value`.
    fn argument(&mut self, of: Type, mut sample: impl FnMut(&mut StdRng) -> String) -> (String, Value) {
        for _ in 0..if self.random.random_bool(0.04) { 0 } else { 20 } {
            let text = sample(&mut self.random);
            if let Ok(value) = values::from_text(of, &text, &self.session) {
                return (format!("{}::{}", quote(&text), name(of)), value);
            }
        }
        (format!("null::{}", name(of)), Value::Null)
    }

    fn show(&self, of: Type, value: &Value) -> Result<String> {
        let text = if value.is_null() {
            "NULL".to_owned()
        } else {
            values::to_text(of, value, &self.session)?
        };
        Ok(format!("{of} {text}"))
    }

    fn case(&self, group: String, query: String, ours: Result<String>) -> Case {
        // If Weir rejected the value as too large, do not make PostgreSQL build it.
        let is_huge = ours.as_ref().is_err_and(|it| it.code == "53200");
        Case {
            group,
            zone: self.zone,
            query: if is_huge { "select ''".to_owned() } else { query },
            ours,
        }
    }
}
