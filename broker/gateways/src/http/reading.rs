//! Which state of a table a request reads: `?follower`, `?as_of=0:41`.

use jiff::Timestamp;
use model::{AsOf, Error, Reading, Result};

use super::request::{query, text};

/// What the two words say together.
pub(super) fn of(follower: bool, as_of: Option<&str>) -> Result<Reading> {
    match (follower, as_of) {
        (false, None) => Ok(Reading::Newest),
        (true, None) => Ok(Reading::Follower),
        (false, Some(moment)) => match moment.parse::<Timestamp>() {
            Ok(time) => Ok(Reading::AsOf(AsOf::Time(time.as_millisecond()))),
            Err(_) => moment.parse().map(Reading::AsOf),
        },
        (true, Some(_)) => Err(Error::invalid(
            "say one of follower and as_of: a replica that is behind cannot tell how a table was",
        )),
    }
}

/// Takes them from what stands behind `?`, and gives back the rest.
pub(super) fn take(asked: Option<&str>) -> Result<(Reading, String)> {
    let (mut follower, mut as_of, mut rest) = (false, None, Vec::new());
    for word in asked.unwrap_or_default().split('&') {
        let Some((name, value)) = query(Some(word))?.pop() else {
            continue;
        };
        match (name.as_str(), &value[..]) {
            ("follower", b"" | b"true" | b"1") => follower = true,
            ("follower", b"false" | b"0") => follower = false,
            ("follower", _) => return Err(Error::invalid("'follower' is true or false")),
            // The plus of a time zone arrives as a space.
            ("as_of", _) => as_of = Some(text(value)?.replace(' ', "+")),
            _ => rest.push(word),
        }
    }
    Ok((of(follower, as_of.as_deref())?, rest.join("&")))
}

/// The same behind the path of a row, where there are no others.
pub(super) fn of_row(asked: Option<&str>) -> Result<Reading> {
    let (reading, rest) = take(asked)?;
    match query(Some(&rest))?.first() {
        Some((name, _)) => Err(Error::invalid(format!(
            "'{name}' means nothing behind the path of a row: there are follower and as_of"
        ))),
        None => Ok(reading),
    }
}

/// Refuses them where the body has to say them: nobody is given the present who has asked for the past.
pub(super) fn check_unsaid(asked: Option<&str>) -> Result<()> {
    refuse(asked, "stands in the body of a POST, beside get or find")
}

/// Refuses them where there is nothing but the newest state.
pub(super) fn check_newest(asked: Option<&str>) -> Result<()> {
    refuse(asked, "goes neither with SQL nor with a transaction: ask /kv/TOPIC")
}

fn refuse(asked: Option<&str>, reason: &str) -> Result<()> {
    let words = query(asked).unwrap_or_default();
    match words.iter().find(|(name, _)| name == "follower" || name == "as_of") {
        Some((name, _)) => Err(Error::invalid(format!("'{name}' {reason}"))),
        None => Ok(()),
    }
}
