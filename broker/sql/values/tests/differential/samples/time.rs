//! Dates, times and intervals.
//!
//! Uses only zones on which all recent releases of the time zone database agree, because PostgreSQL has its own copy.

use rand::RngExt;
use rand::rngs::StdRng;
use values::Type;

use super::pick;

/// Alternatives, separated by `|`. `<name>` stands for one of another list, `<1..9>` for a number, and `<01..9>` for a padded one.
#[rustfmt::skip]
const GRAMMAR: &[(&str, &str)] = &[
    ("year", "<1970..2024>|<1970..2024>|<1995..2005>|<2015..2024>|<0001..1800>|<1800..1970>|<2030..2500>|<9990..12000>|<200000..294000>"),
    ("month", "Jan|february|MAR|April|may|Jun|July|aug|Sept|sep|October|nov|DEC"),
    ("day", "<01..28>|<1..31>|<28..31>|01"),
    ("iso", "<year>-<01..12>-<day>|<year>-<1..12>-<day>|<year>-01-0<1..4>|<year>-12-<28..31>"),
    ("transition", "2024-03-31|2024-10-27|2024-03-10|2024-11-03|2024-04-07|2024-10-06|2018-11-04|2018-02-17|2018-02-18|2024-03-30"),
    ("date", "<iso>|<iso>|<iso>|<transition>|<1..13>/<day>/<year>|<1..12>/<day>/<00..99>|<month> <day>, <year>|<day> <month> <year>|\
        <day>-<month>-<year>|<year>-<month>-<day>|<month>-<day>-<00..99>|<year><01..12><01..31>|<00..99><01..12><01..28>|<year>.<001..366>|\
        <year>/<1..12>/<day>|<1..12>.<day>.<year>|Tue, <day> <month> <year>|<year> <month> <day>|<year>-<001..366>|<00..99>-<month>-<00..99>"),
    ("fraction", "|||.5|.<000..999>|.<000000..999999>|.<0..999999999>|.9999995|.0000005"),
    ("clock", "<00..23>:<00..59>:<00..59><fraction>|<00..23>:<00..59>:<00..59><fraction>|<0..23>:<00..59>|0<0..3>:<00..59>|23:30|00:00:00"),
    ("time", "<clock>|<clock>|<clock>|<0..13>:<00..59> PM|<0..12>:<00..59>:<00..59>am|<00..24><00..60><00..60><fraction>|<00..23><00..59>|\
        24:00:00|23:59:60<fraction>|<0..60>:<0..60>.5|allballs|<0..25>:<0..61>:<0..61>|12:|1::2|10:00:00."),
    ("name", "UTC|utc|Europe/Berlin|america/new_york|ASIA/TOKYO|Australia/Lord_Howe|Asia/Kathmandu|Etc/GMT+5|Japan|US/Pacific|Europe/London|\
        EST|pdt|CET|CEST|Z|MSK|IST|SGT|NZDT|VET|GMT|UTC+3|GMT-05:00|utc-3:30|abc5|Mars/Olympus|xyz"),
    ("offset", "+<00..16>|-<0..12>|+<00..14>:<00..59>|-<00..12>30|+530|-08:00:<00..59>|+00|- 3"),
    ("zone", "||||<offset>| <offset>| <name>|Z"),
    ("era", "||||||||||||| BC| AD"),
    ("edge", "infinity|-infinity|epoch|Infinity|+infinity|4714-11-24 BC|4714-11-23 BC|0001-01-01|0001-12-31 BC|0000-01-01|294277-01-01|\
        5874897-12-31|5874898-01-01|2000-01-01|1999-12-31 23:59:59.5|2023-02-29|2024-02-29|| |é|2024-01|99999999999-01-01"),
    ("piece", "<date>|<time>|<name>|<offset>|<month>|<0..40>|<year>|T|at|pm|bc|Monday|,|.|-|/|<0..9>.<0..9>"),
    ("point", "<iso> <clock>|<iso> <clock>|<iso>T<clock><zone>|<transition> <clock>|<transition> 0<0..3>:<00..59><zone>|<date><era>|<date><zone>|\
        <date> <time><zone><era>|<date>T<time><zone>|Wed <month> <day> <time> <year><zone>|<edge>|<piece> <piece> <piece>|<date> <piece><piece>"),
    ("time of day", "<clock>|<clock>|<time>|<time>|<time><zone>|T<time>|<date> <time><zone>|<piece> <piece>|<edge>"),
    ("count", "<0..12>|<0..12>|<0..400>|-<0..40>|+<1..9>|<0..9>.<0..999>|-<0..9>.5|.25|1|- 2|<0..99999>"),
    ("unit", "microseconds|us|ms|millisecond|second|secs|s|minute|mins|m|hour|HOURS|h|hr|day|Days|d|week|w|month|mons|year|yrs|y|decade|\
        century|millennium|quarter"),
    ("amount", "<count> <unit>|<count> <unit>|<count><unit>"),
    ("huge", "2147483647 days|-2147483648 days|2147483648 days|178956970 years 7 mons|178956971 years|-2147483648 months|2562047788:00:54.775807|\
        9223372036854775807 us|-9223372036854775807 us|99999999999999999999 s|0||ago|day|infinity|P|PT|1 day 2 days"),
    ("designated", "<0..30>|<0..30>|-<0..30>|<0..9>.<0..99>"),
    ("interval", "<amount>|<amount>|<amount> <amount>|@ <amount> <amount> <amount> ago|<amount>, <amount>|<amount><amount>|<count> days <clock>|\
        <count> mons <count> days -<clock>|<clock>|<0..999>:<0..60>|<count>|<count> <clock>|<0..20>-<0..12>|-<0..20>-<0..11> <count> +<clock>|\
        P<designated>Y<designated>M<designated>DT<designated>H<designated>M<designated>S|PT<designated>S|P<designated>W|\
        P<0000..20>-<00..12>-<00..30>T<clock>|<huge>|<clock> <amount>|1 day|1 month|<count> <count>|<unit> <amount>"),
    ("field", "<unit>|<unit>|epoch|dow|isodow|doy|isoyear|julian|week|timezone|timezone_hour|timezone_minute|EPOCH|mm|fortnight"),
    ("key", "HH|HH12|HH24|hh24|MI|SS|MS|US|FF<1..6>|SSSS|SSSSS|AM|pm|A.M.|p.m.|YYYY|yyyy|YYY|YY|Y|Y,YYY|MM|mm|DD|dd|DDD|WW|W|CC|Q|RM|rm"),
    ("calendar key", "IYYY|IYY|IY|I|BC|ad|B.C.|MONTH|Month|month|MON|Mon|mon|DAY|Day|day|DY|Dy|dy|IDDD|D|ID|IW|J|TZ|tz|TZH|TZM|OF|of|FX"),
    ("prefix", "|||||FM|fm|TM"),
    ("suffix", "||||||TH|th|SP"),
    ("glue", "| | |-|:|/|, |\"T\"|\"a\\\"Y\"|\\\"|é|x|\\|0"),
    ("plain", "<prefix><key><suffix><glue>"),
    ("any", "<plain>|<prefix><calendar key><suffix><glue>"),
    ("template", "<any>|<any><any><any>|<plain><plain><plain>|<plain>|YYYY-MM-DD HH24:MI:SS.US TZ"),
    ("written", "<iso>|<iso> <clock>|<iso> <clock>|<iso>T<clock><offset>|<iso> <clock> <offset>|<day> <month> <year>|<1..12>/<day>/<00..99> <1..12>:<00..59> pm|\
        <2000..2024><01..12><01..28>|<2000..2024> <1..53> <1..7>|<2000..2024>  <1..366>|<1..12>|<1..12> <1..12> <1..12> <1..12>|<0..999999>|\
        Monday, <month> <1..28>th <year> BC| <1..12>-<1..12>--<1..12>|<01..12><01..12><01..12><01..12>|"),
    ("reading", "YYYY-MM-DD|YYYY-MM-DD HH24:MI:SS|YYYY-MM-DD HH24:MI:SS.MS|yyyy-mm-dd hh24:mi:ss.us|YYYY-MM-DD\"T\"HH24:MI:SS.FF<1..6>TZH:TZM|\
        YYYY-MM-DD HH24:MI:SS TZH:TZM|DD Mon YYYY|DD Month YYYY|MM/DD/YY HH:MI AM|YYYYMMDD|IYYY IW ID|IYYY IDDD|YYYY DDD|YYYY WW D|YYYY MM W|\
        FXYYYY-MM-DD HH24|Day, Mon DDth YYYY BC|YYMMDDHH24|J|MM DD|<template>|<template>|<plain><plain><plain><plain>|<any><any>"),
];

pub(super) fn input(of: Type, random: &mut StdRng) -> String {
    match of {
        Type::Interval => expand("<interval>", random),
        Type::Time => expand("<time of day>", random),
        _ => expand("<point>", random),
    }
}

pub(super) fn argument(function: &str, types: &[Type], at: usize, random: &mut StdRng) -> Option<String> {
    let is_temporal = types.iter().any(|it| matches!(it.category(), 'D' | 'T'));
    let alternatives = match (function, types[at], at) {
        ("extract" | "date_part", _, 0) => "<field>",
        ("date_trunc", _, 0) => "<unit>|<unit>|<unit>|<field>",
        ("date_trunc" | "timezone" | "make_timestamptz", Type::Text, _) => "<name>|<name>|<offset>|3|",
        ("timezone", Type::Interval, _) => "<offset>:00|<clock>|<interval>",
        ("to_char", Type::Text, _) if is_temporal => "<template>",
        ("to_date" | "to_timestamp", Type::Text, 0) => "<written>",
        ("to_date" | "to_timestamp", Type::Text, _) => "<reading>",
        ("to_timestamp", ..) => {
            "<0..1700000000><fraction>|-<0..99999999999><fraction>|1e13|1e300|NaN|Infinity|-Infinity"
        }
        ("make_interval", Type::Int4, _) => "<0..40>|-<0..40>|0|<0..999999>",
        ("make_date" | "make_timestamp" | "make_timestamptz", _, 0) => "<year>|<year>|2024|-<0..4800>",
        ("make_date" | "make_timestamp" | "make_timestamptz", _, 1) => "<1..12>|<0..13>",
        ("make_date" | "make_timestamp" | "make_timestamptz", _, 2) => "<day>",
        ("make_time" | "make_timestamp" | "make_timestamptz" | "make_interval", Type::Float8, _) => {
            "<0..60><fraction>|<0..59><fraction>|0|<count>"
        }
        ("make_time" | "make_timestamp" | "make_timestamptz", ..) => "<0..24>|<0..3>|<0..24>|<0..60>",
        ("*" | "/", Type::Float8, _) if is_temporal => "<count>|<count>|<count>|0.1|1e-7|1e10|1e300|NaN|Infinity|0",
        ("+" | "-", Type::Int4, _) if is_temporal => "<0..400>|-<0..99999>|2147483647|-2147483648",
        ("generate_series", Type::Interval, _) => {
            "<1..40> days|-<1..9> weeks|1 month|<20..99> hours|0|1 mon -1 day|-1 year"
        }
        ("generate_series", ..) if is_temporal => "2024-<01..12>-<day> <clock>|<transition> 02:30",
        ("overlaps", Type::Interval, _) => "<0..3> hours|-1 hour|<interval>",
        ("overlaps", Type::Time, _) => "0<0..4>:00",
        ("overlaps", ..) => "2024-03-31 0<0..4>:00",
        _ => return None,
    };
    Some(expand(alternatives, random))
}

pub(crate) fn expand(alternatives: &str, random: &mut StdRng) -> String {
    let chosen = pick(random, &alternatives.split('|').collect::<Vec<_>>());
    let (mut out, mut rest) = (String::new(), &chosen[..]);
    while let Some((before, after)) = rest.split_once('<') {
        let name;
        (name, rest) = after.split_once('>').unwrap();
        out += before;
        out += &match name.split_once("..") {
            Some((low, high)) => {
                let number: u64 = random.random_range(low.parse().unwrap()..=high.parse().unwrap());
                format!("{number:00$}", low.len())
            }
            None => expand(GRAMMAR.iter().find(|it| it.0 == name).unwrap().1, random),
        };
    }
    out + rest
}
