//! Glob patterns: `*`, `?`, `[a-c]`, `[^x]`, and `\` to escape a byte.

/// The step budget of one command. Each byte of matched text adds [`STEPS_PER_BYTE`].
const MAX_STEPS: usize = if cfg!(test) { 1_000_000 } else { 100_000_000 };
const STEPS_PER_BYTE: usize = 4;

/// Matches patterns for one command, with a step budget linear in the size of the texts. Once the budget is spent,
/// nothing matches.
pub struct Matcher(Option<usize>);

impl Default for Matcher {
    fn default() -> Self {
        Matcher(Some(MAX_STEPS))
    }
}

impl Matcher {
    /// The result is valid only if [`Matcher::check`] succeeds afterwards.
    pub fn matches(&mut self, pattern: &[u8], text: &[u8]) -> bool {
        let Some(steps) = &mut self.0 else { return false };
        *steps += STEPS_PER_BYTE * text.len();
        let found = match_with_step_limit(pattern, text, steps);
        self.0 = found.and(self.0);
        found == Some(true)
    }

    /// Fails if the step budget was exhausted.
    pub fn check(&self) -> Result<(), &'static str> {
        self.0
            .map(drop)
            .ok_or("ERR the pattern takes too long to match; use a shorter one")
    }
}

/// Whether `text` matches `pattern`. Takes O(pattern × text) time in the worst case.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    match_with_step_limit(pattern, text, &mut { usize::MAX }) == Some(true)
}

/// `None` if the steps run out.
fn match_with_step_limit(mut pattern: &[u8], mut text: &[u8], steps: &mut usize) -> Option<bool> {
    // The backtracking point: where to resume if the last `*` must match one more byte.
    let mut backtrack: Option<(&[u8], &[u8])> = None;
    loop {
        *steps = steps.checked_sub(1)?;
        if let [b'*', rest @ ..] = pattern {
            backtrack = Some((rest, text));
            pattern = rest;
            continue;
        }
        match (text, pattern) {
            ([], []) => return Some(true),
            ([first, others @ ..], [_, ..]) => {
                if let Some(rest) = match_token(pattern, *first, steps) {
                    (pattern, text) = (rest, others);
                    continue;
                }
            }
            _ => {}
        }
        match &mut backtrack {
            Some((rest, [_, others @ ..])) => {
                text = others;
                pattern = rest;
                backtrack = Some((pattern, text));
            }
            _ => return Some(false),
        }
    }
}

/// If the first token of `pattern` matches `byte`, returns the rest of the pattern.
fn match_token<'p>(pattern: &'p [u8], byte: u8, steps: &mut usize) -> Option<&'p [u8]> {
    match pattern {
        [b'?', rest @ ..] => Some(rest),
        [b'[', class @ ..] => {
            let (matched, rest) = match_class(class, byte);
            *steps = steps.saturating_sub(class.len() - rest.len());
            matched.then_some(rest)
        }
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
        [] => None,
    }
}

fn match_class(class: &[u8], byte: u8) -> (bool, &[u8]) {
    let (negated, mut class) = match class {
        [b'^', class @ ..] => (true, class),
        class => (false, class),
    };
    let mut matched = false;
    loop {
        class = match class {
            [] => return (matched != negated, class),
            [b']', rest @ ..] => return (matched != negated, rest),
            [b'\\', literal, rest @ ..] => {
                matched |= *literal == byte;
                rest
            }
            [from, b'-', to, rest @ ..] => {
                matched |= (*from.min(to)..=*from.max(to)).contains(&byte);
                rest
            }
            [literal, rest @ ..] => {
                matched |= *literal == byte;
                rest
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_only_superlinear_patterns() {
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
    fn follows_redis_glob_syntax() {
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
