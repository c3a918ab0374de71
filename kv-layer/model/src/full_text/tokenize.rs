//! Splits text into words, in the same way for rows and queries, with or without an index.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use crate::Found;

/// Saved indexes name it. Whoever changes what is a word raises it.
pub const WORDS_VERSION: u32 = 1;
/// Of a longer word only so many bytes count, and the rest of the last character.
const WORD_BYTES: usize = 64;

/// Tells the words of a text, or of the texts in a list, in lower case and without accents. Anything else has none.
pub fn each_word(found: &Found<'_>, tell: &mut impl FnMut(&str)) {
    match found {
        Found::Text(text) if text.is_ascii() => split(text.chars().map(|letter| letter.to_ascii_lowercase()), tell),
        Found::Text(text) => split(text.chars().map(apart).nfkd().flat_map(char::to_lowercase), tell),
        Found::List(elements) => elements.iter().for_each(|element| each_word(element, tell)),
        _ => {}
    }
}

/// A blank for signs that Unicode would spell as letters of the word before them.
fn apart(letter: char) -> char {
    match letter {
        '™' | '℠' => ' ',
        _ => letter,
    }
}

fn split(letters: impl Iterator<Item = char>, tell: &mut impl FnMut(&str)) {
    let mut word = Word::default();
    for letter in letters {
        match letter {
            'a'..='z' | '0'..='9' => word.add(letter, tell),
            _ if letter.is_ascii() => word.end(tell),
            _ if is_unseen(letter) => {}
            // It belongs to the letter before it.
            _ if is_combining_mark(letter) => word.mark(letter),
            _ if !letter.is_alphanumeric() => word.end(tell),
            _ if is_unspaced(letter) => word.add_sign(letter, tell),
            _ => match spelled(letter) {
                Some(plain) => plain.chars().for_each(|letter| word.add(letter, tell)),
                None => word.add(letter, tell),
            },
        }
    }
    word.end(tell);
}

/// The word that is being read.
#[derive(Default)]
struct Word {
    text: String,
    /// Where the last sign begins, in a script without blanks. There each sign is a word, and so are any two in a row.
    sign: Option<usize>,
}

impl Word {
    fn add(&mut self, letter: char, tell: &mut impl FnMut(&str)) {
        if self.sign.is_some() {
            self.end(tell);
        }
        if self.text.len() < WORD_BYTES {
            self.text.push(letter);
        }
    }

    fn mark(&mut self, mark: char) {
        if (1..WORD_BYTES).contains(&(self.text.len() - self.sign.unwrap_or(0))) {
            self.text.push(mark);
        }
    }

    fn add_sign(&mut self, sign: char, tell: &mut impl FnMut(&str)) {
        self.say(tell);
        let done = self.sign.unwrap_or(self.text.len());
        self.text.drain(..done);
        self.sign = Some(self.text.len());
        self.text.push(sign);
    }

    fn end(&mut self, tell: &mut impl FnMut(&str)) {
        self.say(tell);
        self.text.clear();
        self.sign = None;
    }

    fn say(&self, tell: &mut impl FnMut(&str)) {
        if !self.text.is_empty() {
            tell(&self.text);
        }
        if let Some(last @ 1..) = self.sign {
            tell(&self.text[last..]);
        }
    }
}

/// Accents, the vowel points of Hebrew and Arabic, soft hyphens, joiners, and what chooses a letter's look.
fn is_unseen(letter: char) -> bool {
    let is_point = matches!(letter, '\u{591}'..='\u{5c7}' | '\u{64b}'..='\u{65f}') && is_combining_mark(letter);
    is_point || matches!(letter, '\u{ad}' | '\u{300}'..='\u{36f}' | '\u{200c}'..='\u{200d}' | '\u{fe00}'..='\u{fe0f}')
}

/// Of Thai, Lao, Burmese, Khmer, Japanese and Chinese.
fn is_unspaced(letter: char) -> bool {
    matches!(letter,
        '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}' | '\u{3005}'..='\u{30ff}'
        | '\u{3400}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{3ffff}')
}

/// What people type for letters that Unicode does not take apart.
fn spelled(letter: char) -> Option<&'static str> {
    Some(match letter {
        'ß' => "ss",
        'æ' => "ae",
        'œ' => "oe",
        'ø' => "o",
        'ł' => "l",
        'đ' => "d",
        'ı' => "i",
        'ς' => "σ",
        _ => return None,
    })
}
