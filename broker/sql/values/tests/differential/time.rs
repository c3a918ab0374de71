//! Date and time cases that the per-signature tests miss: the `TimeZone` setting, interval fields, JSON, and input that
//! matches its template.

use rand::rngs::StdRng;
use values::Type::{Date, Interval, Text, Timestamp, TimestampTz};
use values::{Call, Result, Session, Type, Value, Zone, from_text, to_text};

use crate::cases::Generator;
use crate::postgres::{self, quote};
use crate::samples::time::expand;

type Sample = (String, Result<String>);

#[test]
fn time_zones_interval_fields_and_templates_match_postgres() {
    let mut generator = Generator::new();
    let mut cases = generator.custom("TimeZone", timezone_case);
    cases.extend(generator.custom("interval", interval_fields_case));
    cases.extend(generator.custom("timestamptz", json));
    cases.extend(generator.custom("to_timestamp", round_trip));
    cases.extend(generator.custom("timestamptz", relative_date_case));
    cases.extend(generator.custom("timezone", dst_transition_case));
    postgres::compare(cases);
}

fn call(name: &str, types: &[Type], arguments: &[Value], session: &Session) -> Result<Value> {
    let mut functions = values::functions().filter(|it| it.name == name);
    let function = functions.find(|it| it.signature.arguments == types).unwrap();
    let returns = function.signature.returns;
    (function.body)(
        arguments,
        &Call {
            types,
            returns,
            session,
        },
    )
}

fn timezone_case(random: &mut StdRng, session: &Session) -> Sample {
    let names =
        "<name>|<name>|<offset>|<0..12>|-<0..12>.5|GMT+<00..12>:<00..59>|200|CET-1CEST,M3.5.0,M10.5.0/3|EST5EDT|";
    let (name, at) = (expand(names, random), expand("<1970..2024>-<01..12>-15 12:00Z", random));
    let ours = Zone::parse(&name).and_then(|zone| {
        let session = Session {
            zone,
            ..session.clone()
        };
        let at = from_text(TimestampTz, &at, &session)?;
        let shown = call("to_char", &[TimestampTz, Text], &[at, "HH24:MI TZ OF".into()], &session)?;
        Ok(format!("{} {}", session.zone.name(), shown.text()))
    });
    let set = format!("set_config('TimeZone', {}, true)", quote(&name));
    (
        format!("select {set} || ' ' || to_char('{at}'::timestamptz, 'HH24:MI TZ OF')"),
        ours,
    )
}

fn interval_fields_case(random: &mut StdRng, session: &Session) -> Sample {
    let ranges = "year|month|day|hour|minute|second|year to month|day to hour|day to minute|day to second|\
        hour to minute|hour to second|minute to second";
    let (text, range) = (
        expand("<interval>|<count>|<count> <count>|<clock>", random),
        expand(ranges, random),
    );
    let (first, last) = range.split_once(" to ").unwrap_or((&range, &range));
    let ours = values::interval_with_fields(&text, first, last).and_then(|it| to_text(Interval, &it.into(), session));
    (format!("select (interval {} {range})::text", quote(&text)), ours)
}

fn json(random: &mut StdRng, session: &Session) -> Sample {
    let (text, name) = (expand("<point>", random), expand("date|timestamp|timestamptz", random));
    let of = Type::by_name(&name).unwrap();
    let ours = from_text(of, &text, session).map(|it| values::to_iso(of, &it, session));
    (format!("select to_json({}::{name}) #>> '{{}}'", quote(&text)), ours)
}

/// Reads what `to_char` wrote, so that arbitrary templates have input that matches them.
fn round_trip(random: &mut StdRng, session: &Session) -> Sample {
    let (at, template) = (
        expand("<iso> <clock><era>", random),
        expand("<reading>|<any><any><any><any>", random),
    );
    let template = Value::from(template);
    let written = from_text(Timestamp, &at, session)
        .and_then(|at| call("to_char", &[Timestamp, Text], &[at, template.clone()], session));
    let written = written.ok().filter(|it| !it.is_null()).unwrap_or("".into());
    let query = format!(
        "select to_timestamp({}, {})::text",
        quote(written.text()),
        quote(template.text())
    );
    let ours = call("to_timestamp", &[Text, Text], &[written, template], session);
    (query, ours.and_then(|it| to_text(TimestampTz, &it, session)))
}

/// Weir's test clock differs from PostgreSQL's, so compare the distance from today.
fn relative_date_case(random: &mut StdRng, session: &Session) -> Sample {
    let text = expand(
        "now|today|Tomorrow|yesterday <clock>|<clock> tomorrow|today today|now <clock>",
        random,
    );
    let days = |text: &str| from_text(Date, text, session).map(|it| it.int());
    let ours = days(&text).and_then(|it| Ok((it - days("today")?).to_string()));
    (format!("select ('{text}'::date - current_date)::text"), ours)
}

/// Skipped and repeated local times, reached by input, by arithmetic and by truncation.
fn dst_transition_case(random: &mut StdRng, session: &Session) -> Sample {
    let hours = "Europe/Berlin 2024-03-31 02|Europe/Berlin 2024-10-27 02|America/New_York 2024-03-10 02|\
        America/New_York 2024-11-03 01|Australia/Lord_Howe 2024-04-07 01|Australia/Lord_Howe 2024-10-06 02|\
        America/Sao_Paulo 2018-11-04 00|America/Sao_Paulo 2018-02-17 23|Europe/Berlin 12024-10-27 02";
    let text = expand(hours, random) + &expand(":<00..59>", random);
    let (name, text) = text.split_once(' ').unwrap();
    let (step, unit) = (expand("1 day|1 month|1 hour", random), expand("hour|day", random));
    let session = &Session {
        zone: Zone::parse(name).unwrap(),
        ..session.clone()
    };
    let ours = || {
        let (at, step) = (
            from_text(TimestampTz, text, session)?,
            from_text(Interval, &step, session)?,
        );
        let before = call("-", &[TimestampTz, Interval], &[at.clone(), step.clone()], session)?;
        let back = call("+", &[TimestampTz, Interval], &[before, step], session)?;
        let start = call(
            "date_trunc",
            &[Text, TimestampTz],
            &[unit[..].into(), at.clone()],
            session,
        )?;
        to_text(Type::Array(&TimestampTz), &vec![at, back, start].into(), session)
    };
    let at = format!("'{text}'::text::timestamp::timestamptz");
    let array = format!("array[{at}, {at} - interval '{step}' + interval '{step}', date_trunc('{unit}', {at})]");
    (
        format!("select left(set_config('TimeZone', '{name}', true), 0) || {array}::text"),
        ours(),
    )
}
