//! Watch requests: `?watch&where=city = 'Oslo'&from=0:41`.

use model::{Condition, Error, From, KeyFields, Result};

use crate::search::{parse_argument, parse_flag};
use crate::{Params, text};

#[derive(Debug, Clone)]
pub struct Watch {
    pub from: From,
    /// The consumer group that stores the position.
    pub group: Option<String>,
    pub prefix: Vec<u8>,
    /// A row that does not match is reported as deleted.
    pub condition: Condition,
    pub in_key: KeyFields,
    /// Whether a row that cannot be decoded is reported as deleted, instead of ending the watch.
    pub skip_invalid: bool,
    /// The original parameters, kept for forwarding the watch.
    pub(crate) params: Params,
}

impl Watch {
    /// The same watch from another position, and without its group.
    pub fn starting(&self, from: From) -> Self {
        let mut watch = self.clone();
        watch
            .params
            .retain(|(name, _)| !["current", "from", "group"].contains(&name.as_str()));
        watch.params.extend(match &from {
            From::Now => None,
            From::Current => Some(("current".to_owned(), Vec::new())),
            From::Place(place) => Some(("from".to_owned(), place.to_string().into())),
            From::Revision(revision) => Some(("from".to_owned(), revision.to_string().into())),
        });
        Watch {
            from,
            group: None,
            ..watch
        }
    }

    /// A later parameter overrides an earlier one.
    pub fn parse(params: Params) -> Result<Self> {
        let (mut from, mut group, mut prefix, mut in_key) = (From::Now, None, Vec::new(), KeyFields::default());
        let (mut condition, mut arguments, mut skip_invalid) = (String::new(), Vec::new(), false);
        for (name, value) in params.iter().cloned() {
            match name.as_str() {
                "watch" => {}
                "prefix" => prefix = value,
                "current" => from = From::Current,
                "from" => {
                    let position = text(value)?;
                    from = position
                        .parse()
                        .map(From::Revision)
                        .or_else(|_| position.parse().map(From::Place))?;
                }
                "skip_invalid" => skip_invalid = parse_flag(&name, &text(value)?)?,
                "group" => group = Some(text(value)?),
                "where" => condition = text(value)?,
                "arg" => arguments.push(parse_argument(&text(value)?)?),
                "key" => in_key = text(value)?.parse()?,
                _ => {
                    return Err(Error::invalid(format!(
                        "unknown parameter '{name}'; a watch accepts where, arg, key, prefix, group, current, from and skip_invalid"
                    )));
                }
            }
        }
        let condition = Condition::parse_with_json(&condition, &arguments)?;
        Ok(Watch {
            from,
            group,
            prefix,
            condition,
            in_key,
            skip_invalid,
            params,
        })
    }
}
