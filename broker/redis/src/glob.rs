//! Patterns of keys: `*`, `?`, `[a-c]`, `[^x]`, and `\` before a byte that is meant as it is.

/// The steps that one command may take, and those that each byte of a text adds.
const MAX_STEPS: usize = if cfg!(test) { 1_000_000 } else { 100_000_000 };
const STEPS_PER_BYTE: usize = 4;

/// Matches the patterns of one command, in a time that is linear in the texts. Once it is out of steps, nothing matches.
#[doc(hidden)]
pub struct Matcher(Option<usize>);

impl Default for Matcher {
    fn default() -> Self {
        Matcher(Some(MAX_STEPS))
    }
}

impl Matcher {
    /// The result counts only if [`Matcher::check`] succeeds afterwards.
    pub fn matches(&mut self, pattern: &[u8], text: &[u8]) -> bool {
        let Some(steps) = &mut self.0 else { return false };
        *steps += STEPS_PER_BYTE * text.len();
        let found = matches_within(pattern, text, steps);
        self.0 = found.and(self.0);
        found == Some(true)
    }

    /// Fails if it ran out of steps.
    pub fn check(&self) -> Result<(), &'static str> {
        self.0
            .map(drop)
            .ok_or("ERR the pattern takes too long to match; use a shorter one")
    }
}

/// Whether a text is of a pattern. It takes as many steps as both are long, multiplied, at most.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    matches_within(pattern, text, &mut { usize::MAX }) == Some(true)
}

/// `None` if the steps run out.
fn matches_within(mut pattern: &[u8], mut text: &[u8], steps: &mut usize) -> Option<bool> {
    // Where to go on if the last `*` has to stand for one byte more.
    let mut again: Option<(&[u8], &[u8])> = None;
    loop {
        *steps = steps.checked_sub(1)?;
        if let [b'*', rest @ ..] = pattern {
            again = Some((rest, text));
            pattern = rest;
            continue;
        }
        match (text, pattern) {
            ([], []) => return Some(true),
            ([first, others @ ..], [_, ..]) => {
                if let Some(rest) = one(pattern, *first, steps) {
                    (pattern, text) = (rest, others);
                    continue;
                }
            }
            _ => {}
        }
        match &mut again {
            Some((rest, [_, others @ ..])) => {
                text = others;
                pattern = rest;
                again = Some((pattern, text));
            }
            _ => return Some(false),
        }
    }
}

/// What follows in the pattern if its beginning stands for this byte.
fn one<'p>(pattern: &'p [u8], byte: u8, steps: &mut usize) -> Option<&'p [u8]> {
    match pattern {
        [b'?', rest @ ..] => Some(rest),
        [b'[', class @ ..] => {
            let (has_it, rest) = of_class(class, byte);
            *steps = steps.saturating_sub(class.len() - rest.len());
            has_it.then_some(rest)
        }
        [b'\\', meant, rest @ ..] | [meant, rest @ ..] => (*meant == byte).then_some(rest),
        [] => None,
    }
}

fn of_class(class: &[u8], byte: u8) -> (bool, &[u8]) {
    let (is_not, mut class) = match class {
        [b'^', class @ ..] => (true, class),
        class => (false, class),
    };
    let mut has_it = false;
    loop {
        class = match class {
            [] => return (has_it != is_not, class),
            [b']', rest @ ..] => return (has_it != is_not, rest),
            [b'\\', meant, rest @ ..] => {
                has_it |= *meant == byte;
                rest
            }
            [from, b'-', to, rest @ ..] => {
                has_it |= (*from.min(to)..=*from.max(to)).contains(&byte);
                rest
            }
            [meant, rest @ ..] => {
                has_it |= *meant == byte;
                rest
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_patterns_that_take_more_than_linear_time_are_refused() {
        let (text, long) = ([b'a'; 16_000], "?".repeat(8_000));
        for (pattern, is_cheap) in [
            ("*b*".to_owned(), true),
            (format!("*{long}b"), false),
            (format!("*[{long}]"), false),
        ] {
            let mut matcher = Matcher::default();
            assert!((0..100).all(|_| !matcher.matches(pattern.as_bytes(), &text)));
            assert_eq!(matcher.check().is_ok(), is_cheap);
        }
    }

    #[test]
    fn patterns_are_redis_own() {
        let is = |pattern: &str, text: &str| matches(pattern.as_bytes(), text.as_bytes());
        for (pattern, text) in [
            ("*", ""),
            ("*", "abc"),
            ("a*c", "abbc"),
            ("a*b*c", "axxbyybc"),
            ("user:?", "user:7"),
            ("h[ae]llo", "hello"),
            ("h[^e]llo", "hallo"),
            ("h[a-b]llo", "hbllo"),
            ("h[b-a]llo", "hallo"),
            ("a\\*c", "a*c"),
            ("[\\]]", "]"),
            ("a\\", "a\\"),
            ("", ""),
        ] {
            assert!(is(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in [
            ("", "a"),
            ("a", ""),
            ("a*c", "abb"),
            ("?", ""),
            ("h[^e]llo", "hello"),
            ("[]", "]"),
            ("a\\*c", "abc"),
            ("abc", "abcd"),
        ] {
            assert!(!is(pattern, text), "{pattern} {text}");
        }
        assert!(!is(&"a*".repeat(2_000), &"a".repeat(1_999)));
    }
}
