//! Parses dates, times and timestamps. Which unset fields a token fills depends on the preceding tokens.

use super::calendar::{self, DAY, HOUR, LocalDateTime, MINUTE, SECOND, checked_date, date_from_days, days_from_date};
use super::interval_input;
use super::tokens::{self, Fault, Keyword, Kind, ParseResult, Token, require};
use super::zone::Rules;
use crate::{Result, Session, Type, Value};

pub(crate) fn from_text(of: Type, input: &str, session: &Session) -> Result<Value> {
    let value = match of {
        Type::Interval => interval_input::read(input).map(Value::Interval),
        _ => parse_datetime(of, &input.to_ascii_lowercase(), session).map(Value::Int),
    };
    value.map_err(|fault| fault.error(of, input))
}

fn parse_datetime(of: Type, input: &str, session: &Session) -> ParseResult<i64> {
    let tokens = tokens::split(
        input,
        if matches!(of, Type::Date | Type::Time) {
            128
        } else {
            152
        },
    )?;
    let mut fields = Fields {
        is_time_only: of == Type::Time,
        ..Fields::default()
    };
    for at in 0..tokens.len() {
        fields.add_token(&tokens, at, session)?;
    }
    require(
        !fields.depends_on_order || !session.objects.options().has_other_date_order,
        Fault::Unsupported,
    )?;
    let (days, time) = (fields.days_since_epoch()?, fields.micros_of_day()?);
    if of == Type::Time {
        require(time.is_none_or(|it| it <= DAY), Fault::Field)?;
        require(days.is_some() || !fields.needs_date, Fault::Syntax)?;
        return time.ok_or(Fault::Syntax);
    }
    if let Some(special) = fields.special {
        require(tokens.len() == 1, Fault::Unsupported)?;
        return Ok(special);
    }
    let local = LocalDateTime {
        days: days.ok_or(Fault::Syntax)?,
        time: time.unwrap_or(0),
    };
    Ok(match of {
        Type::Date => checked_date(local.days)?,
        Type::Timestamp => local.timestamp(0)?,
        _ => fields.zone.as_ref().unwrap_or(session.zone.rules()).timestamp(local)?,
    })
}

#[derive(Default)]
struct Fields {
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    /// Hours, and the remaining microseconds.
    time: Option<(i64, i64)>,
    zone: Option<Rules>,
    meridiem: Option<i64>,
    is_bc: Option<bool>,
    weekday: Option<()>,
    /// `epoch` or an infinity.
    special: Option<i64>,
    is_time_only: bool,
    has_short_year: bool,
    has_month_name: bool,
    /// Whether another `DateStyle` order may read the date differently, as with `01/02/03`, where the year came last.
    depends_on_order: bool,
    /// The previous token was `T`.
    expects_time: bool,
    /// The zone's offset depends on the date.
    needs_date: bool,
}

fn set_once<T>(field: &mut Option<T>, value: T) -> ParseResult<()> {
    require(field.replace(value).is_none(), Fault::Syntax)
}

fn parse_integer(digits: &str) -> ParseResult<i64> {
    require(
        !digits.is_empty() && digits.bytes().all(|it| it.is_ascii_digit()),
        Fault::Syntax,
    )?;
    digits.parse::<i32>().map(i64::from).map_err(|_| Fault::Field)
}

impl Fields {
    fn add_token(&mut self, tokens: &[Token<'_>], at: usize, session: &Session) -> ParseResult<()> {
        let Token {
            kind,
            is_negative,
            text,
        } = tokens[at];
        let expects_time = std::mem::take(&mut self.expects_time);
        let precedes_zone = at == 0 && matches!(tokens, [_, .., last] if last.kind == Kind::Compound);
        match kind {
            Kind::Word => {
                self.add_word(tokens[at], session)?;
                let next = tokens.get(at + 1).map(|it| it.kind);
                let is_time = matches!(next, Some(Kind::Number | Kind::Clock | Kind::Compound));
                require(!self.expects_time || is_time, Fault::Syntax)
            }
            Kind::Signed => set_once(
                &mut self.zone,
                Rules::Fixed(tokens::parse_utc_offset(text, is_negative)?),
            ),
            Kind::Clock => {
                let (hours, micros) = tokens::parse_clock_time(text, false)?;
                require(hours <= 24 && hours as i64 * HOUR + micros <= DAY, Fault::Field)?;
                set_once(&mut self.time, (hours as i64, micros))
            }
            Kind::Compound => {
                let is_date = match self.is_time_only {
                    true => precedes_zone || (at == 0 && tokens.get(1).is_some_and(|it| it.kind == Kind::Clock)),
                    false => !expects_time && (self.month.is_none() || self.day.is_none()),
                };
                if is_date {
                    self.parse_delimited_date(text)
                } else if text.starts_with(|it: char| it.is_ascii_digit()) || expects_time {
                    let (time, offset) = text.split_once('-').ok_or(Fault::Syntax)?;
                    set_once(&mut self.zone, Rules::Fixed(tokens::parse_utc_offset(offset, true)?))?;
                    require(self.is_time_only || self.has_date() || time.len() < 6, Fault::Syntax)?;
                    self.parse_hhmmss(time)
                } else {
                    self.set_named_zone(Rules::by_name(text)?)
                }
            }
            Kind::Number if self.is_time_only && precedes_zone && text.contains('.') => self.parse_delimited_date(text),
            Kind::Number if expects_time || self.is_time_only => self.parse_hhmmss(text),
            Kind::Number => {
                let has_no_date = self.year.or(self.month).or(self.day).is_none();
                let is_long = text.len() >= 6 && (has_no_date || self.time.is_none());
                match text.find('.') {
                    Some(_) if has_no_date => self.parse_delimited_date(text),
                    Some(3..) => self.parse_hhmmss(text),
                    Some(_) if self.has_date() => Err(Fault::Syntax),
                    Some(_) => Err(Fault::Unsupported),
                    None if is_long && !self.has_date() => self.parse_yymmdd(text),
                    None => self.set_next_date_field(text, self.has_month_name),
                }
            }
        }
    }

    fn add_word(&mut self, token: Token<'_>, session: &Session) -> ParseResult<()> {
        if let Some(rules) = Rules::by_abbreviation(token.text) {
            return set_once(&mut self.zone, rules);
        }
        let Some(keyword) = tokens::keyword(token.text) else {
            return self.set_named_zone(Rules::by_name(token.text).map_err(|_| Fault::Syntax)?);
        };
        let zone = session.zone.rules();
        match keyword {
            Keyword::Noise => Ok(()),
            Keyword::Unsupported => Err(Fault::Unsupported),
            Keyword::Meridiem(hours) => set_once(&mut self.meridiem, hours),
            Keyword::Era(is_bc) => set_once(&mut self.is_bc, is_bc),
            Keyword::TimeFollows => {
                self.expects_time = true;
                require(self.is_time_only || self.has_date(), Fault::Syntax)
            }
            Keyword::Midnight => set_once(&mut self.time, (0, 0)).and(set_once(&mut self.zone, Rules::Fixed(0))),
            Keyword::Now => {
                let now = zone.to_local_time(session.now);
                set_once(&mut self.time, (now.time / HOUR, now.time % HOUR))?;
                set_once(&mut self.zone, Rules::Fixed(zone.offset_at(session.now)))?;
                self.set_date(date_from_days(now.days))
            }
            _ if self.is_time_only => Err(Fault::Syntax),
            Keyword::Relative(days) => self.set_date(date_from_days(zone.to_local_time(session.now).days + days)),
            Keyword::Epoch => set_once(&mut self.special, 0),
            Keyword::Infinity => set_once(&mut self.special, if token.is_negative { i64::MIN } else { i64::MAX }),
            Keyword::Weekday => set_once(&mut self.weekday, ()),
            Keyword::Month(month) => {
                // In `31 January`, the number was first parsed as the month; move it to the day.
                if !self.has_month_name && self.day.is_none() {
                    self.day = self.month.take_if(|it| (1..=31).contains(it));
                }
                self.has_month_name = true;
                set_once(&mut self.month, month)
            }
        }
    }

    fn set_named_zone(&mut self, rules: Rules) -> ParseResult<()> {
        self.needs_date = self.is_time_only && !rules.has_fixed_offset();
        set_once(&mut self.zone, rules)
    }

    /// Parses a date with separators, such as `2024-01-31`. Fails if the date is still incomplete afterwards, or if a
    /// time, weekday, AM/PM, era or zone came before it.
    fn parse_delimited_date(&mut self, text: &str) -> ParseResult<()> {
        let parts = text
            .split(|it: char| !it.is_ascii_alphanumeric())
            .filter(|it| !it.is_empty());
        let is_word = |part: &&str| part.bytes().all(|it| it.is_ascii_alphabetic());
        let is_number = |part: &&str| part.bytes().all(|it| it.is_ascii_digit());
        let trailing = text.bytes().rev().take_while(|it| !it.is_ascii_alphanumeric()).count();
        require(trailing < 2 && trailing < text.len(), Fault::Syntax)?;
        require(
            parts.clone().all(|it| is_word(&it) || is_number(&it)),
            Fault::Unsupported,
        )?;
        let mut has_month_name = false;
        for word in parts.clone().filter(is_word) {
            let Some(Keyword::Month(month)) = tokens::keyword(word) else {
                return Err(Fault::Syntax);
            };
            set_once(&mut self.month, month)?;
            has_month_name = true;
        }
        parts
            .filter(is_number)
            .try_for_each(|it| self.set_next_date_field(it, has_month_name))?;
        let has_others =
            self.time.is_some() || self.weekday.is_some() || self.meridiem.is_some() || self.is_bc.is_some();
        require(self.has_date() && !has_others, Fault::Syntax)?;
        require(self.zone.is_none(), Fault::Unsupported)
    }

    /// Sets the next date field: month, day, year; or year, month, day if the first number has 3 or more digits.
    fn set_next_date_field(&mut self, digits: &str, has_month_name: bool) -> ParseResult<()> {
        let (value, is_long) = (parse_integer(digits)?, digits.len() > 2);
        match (self.year, self.month, self.day) {
            (Some(_), Some(_), Some(_)) => self.parse_hhmmss(digits),
            (Some(_), None, None) if digits.len() == 3 && (1..=366).contains(&value) => {
                (self.month, self.day, self.day_of_year) = (Some(1), Some(1), Some(value));
                Ok(())
            }
            (None, None, None) if is_long => set_once(&mut self.year, value),
            (None, Some(_), None) if is_long && has_month_name => set_once(&mut self.year, value),
            (_, None, _) => set_once(&mut self.month, value),
            (_, Some(_), None) => set_once(&mut self.day, value),
            (None, Some(_), Some(_)) => {
                self.has_short_year = !is_long;
                self.depends_on_order = !is_long || !has_month_name;
                set_once(&mut self.year, value)
            }
        }
    }

    /// `yymmdd`, with two digits or more for the year.
    fn parse_yymmdd(&mut self, digits: &str) -> ParseResult<()> {
        let (year, rest) = digits.split_at(digits.len() - 4);
        self.has_short_year = year.len() == 2;
        self.set_date((
            parse_integer(year)?,
            parse_integer(&rest[..2])?,
            parse_integer(&rest[2..])?,
        ))
    }

    /// `hhmm` or `hhmmss`, with an optional fraction.
    fn parse_hhmmss(&mut self, text: &str) -> ParseResult<()> {
        let (digits, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
        require(matches!(digits.len(), 4 | 6), Fault::Syntax)?;
        let packed = parse_integer(digits)? * if digits.len() == 4 { 100 } else { 1 };
        let (minutes, seconds) = (packed / 100 % 100, packed % 100);
        require(!self.is_time_only || (minutes < 60 && seconds <= 60), Fault::Field)?;
        let micros = minutes * MINUTE + seconds * SECOND + tokens::fraction_in_micros(fraction)?;
        set_once(&mut self.time, (packed / 10_000, micros))
    }

    fn set_date(&mut self, (year, month, day): (i64, i64, i64)) -> ParseResult<()> {
        set_once(&mut self.year, year)
            .and(set_once(&mut self.month, month))
            .and(set_once(&mut self.day, day))
    }

    fn has_date(&self) -> bool {
        self.year.and(self.month).and(self.day).is_some()
    }

    /// The date, if it is complete.
    fn days_since_epoch(&self) -> ParseResult<Option<i64>> {
        let year = match self.year {
            Some(year @ 1..) if self.is_bc == Some(true) => Some(1 - year),
            Some(year) if self.has_short_year && self.is_bc != Some(true) => {
                Some(year + if year < 70 { 2000 } else { 1900 })
            }
            Some(0) => return Err(Fault::Field),
            year => year,
        };
        let is_valid = calendar::is_valid_date(year.unwrap_or(0), self.month.unwrap_or(1), self.day.unwrap_or(1));
        require(is_valid, Fault::Field)?;
        let date = year.zip(self.month).zip(self.day_of_year.or(self.day));
        Ok(date.map(|((year, month), day)| days_from_date(year, month, day)))
    }

    fn micros_of_day(&self) -> ParseResult<Option<i64>> {
        let (mut hours, micros) = self.time.unwrap_or_default();
        if let Some(added) = self.meridiem {
            require(hours <= 12, Fault::Field)?;
            hours = hours % 12 + added;
        }
        let is_known = self.time.is_some() || !self.is_time_only;
        Ok(is_known.then_some(hours * HOUR + micros))
    }
}
