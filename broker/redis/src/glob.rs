//! Patterns of keys: `*`, `?`, `[a-c]`, `[^x]`, and `\` before a byte that is meant as it is.

/// Whether a text is of a pattern. It takes as many steps as both are long, multiplied, at most.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut pattern, mut text) = (pattern, text);
    // Where to go on if the last `*` has to stand for one byte more.
    let mut again: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            again = Some((rest, text));
            pattern = rest;
            continue;
        }
        match (text, pattern) {
            ([], []) => return true,
            ([first, others @ ..], [_, ..]) => {
                if let Some(rest) = one(pattern, *first) {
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
            _ => return false,
        }
    }
}

/// What follows in the pattern if its beginning stands for this byte.
fn one(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [b'?', rest @ ..] => Some(rest),
        [b'[', class @ ..] => {
            let (has_it, rest) = of_class(class, byte);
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
    use super::matches;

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
