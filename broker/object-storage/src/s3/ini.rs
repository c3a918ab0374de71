//! Parses AWS's `config` and `credentials` files. No I/O.

use std::collections::BTreeMap;

/// Settings by lowercase name. One that is indented under `s3 =` is named `s3.NAME`.
pub(super) type Settings = BTreeMap<String, String>;

/// Returns the merged settings of the sections that match one of `headers`, or `None` if none does. The error is the
/// number of a malformed line. Other sections are not validated.
pub(super) fn parse_section(text: &str, headers: &[&[&str]]) -> Result<Option<Settings>, usize> {
    let (mut found, mut is_wanted) = (None, false);
    // The name and indentation of the last setting without a value.
    let mut parent: Option<(String, usize)> = None;
    for (index, raw) in text.lines().enumerate() {
        let line = raw.trim();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        if let Some((header, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']')) {
            let header = header.trim();
            let words = match header.split_once(char::is_whitespace) {
                Some((kind @ ("profile" | "services"), name)) => vec![kind, unquoted(name.trim())],
                _ => vec![unquoted(header)],
            };
            (is_wanted, parent) = (headers.contains(&&words[..]), None);
            if is_wanted {
                found.get_or_insert_with(Settings::new);
            }
            continue;
        }
        let Some(settings) = found.as_mut().filter(|_| is_wanted) else {
            continue;
        };
        let (name, value) = line.split_once(['=', ':']).ok_or(index + 1)?;
        let (name, indent) = (name.trim().to_ascii_lowercase(), raw.len() - raw.trim_start().len());
        // A command keeps its quotes, and the shell removes its comment.
        let value = if name == "credential_process" {
            value.trim()
        } else {
            unquoted(strip_comment(value))
        };
        parent = parent.filter(|(_, outer)| indent > *outer);
        match &parent {
            None if value.is_empty() => parent = Some((name, indent)),
            Some(_) if value.is_empty() => {}
            Some((outer, _)) => _ = settings.insert(format!("{outer}.{name}"), value.to_owned()),
            None => _ = settings.insert(name, value.to_owned()),
        }
    }
    Ok(found)
}

/// A comment after a value begins with white space.
fn strip_comment(value: &str) -> &str {
    let end = [" #", "\t#", " ;", "\t;"].iter().filter_map(|it| value.find(it)).min();
    value[..end.unwrap_or(value.len())].trim()
}

fn unquoted(text: &str) -> &str {
    let inner = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(text)
}
