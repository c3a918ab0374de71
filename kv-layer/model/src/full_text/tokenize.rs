//! Splits text into words, in the same way for rows and queries, with or without an index.

use twox_hash::XxHash3_128;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use crate::Found;

/// The tokenizer version, stored in saved indexes. Increment it whenever tokenization changes.
pub const WORDS_VERSION: u32 = 2;
/// A longer word is replaced by its hash.
const MAX_WORD_BYTES: usize = 64;

/// Calls `emit` with each word of a string or an array of strings, in lower case and without accents. Other values have
/// no words.
pub fn each_word(found: &Found<'_>, emit: &mut impl FnMut(&str)) {
    match found {
        Found::Text(text) if text.is_ascii() => {
            split_words(text.chars().map(|letter| letter.to_ascii_lowercase()), emit)
        }
        Found::Text(text) => split_words(
            text.chars().map(symbol_to_space).nfkd().flat_map(char::to_lowercase),
            emit,
        ),
        Found::List(elements) => elements.iter().for_each(|element| each_word(element, emit)),
        _ => {}
    }
}

/// Replaces with a space the symbols that NFKD would expand into letters of the preceding word.
fn symbol_to_space(letter: char) -> char {
    match letter {
        '™' | '℠' => ' ',
        _ => letter,
    }
}

fn split_words(letters: impl Iterator<Item = char>, emit: &mut impl FnMut(&str)) {
    let mut word = Word::default();
    for letter in letters {
        match letter {
            'a'..='z' | '0'..='9' => word.add(letter, emit),
            _ if letter.is_ascii() => word.end(emit),
            _ if is_ignored(letter) => {}
            // A combining mark belongs to the preceding letter.
            _ if is_combining_mark(letter) => word.add_combining_mark(letter),
            _ if !letter.is_alphanumeric() => word.end(emit),
            _ if is_unspaced_script(letter) => word.add_ngram_letter(letter, emit),
            _ => match fold_letter(letter) {
                Some(plain) => plain.chars().for_each(|letter| word.add(letter, emit)),
                None => word.add(letter, emit),
            },
        }
    }
    word.end(emit);
}

/// The token being built.
#[derive(Default)]
struct Word {
    text: String,
    /// Offset of the last character, in scripts written without spaces. These are tokenized into unigrams and bigrams.
    last_unspaced: Option<usize>,
}

impl Word {
    fn add(&mut self, letter: char, emit: &mut impl FnMut(&str)) {
        if self.last_unspaced.is_some() {
            self.end(emit);
        }
        self.text.push(letter);
    }

    fn add_combining_mark(&mut self, mark: char) {
        if !self.text.is_empty() {
            self.text.push(mark);
        }
    }

    fn add_ngram_letter(&mut self, letter: char, emit: &mut impl FnMut(&str)) {
        self.emit_tokens(emit);
        let done = self.last_unspaced.unwrap_or(self.text.len());
        self.text.drain(..done);
        self.last_unspaced = Some(self.text.len());
        self.text.push(letter);
    }

    fn end(&mut self, emit: &mut impl FnMut(&str)) {
        self.emit_tokens(emit);
        self.text.clear();
        self.last_unspaced = None;
    }

    fn emit_tokens(&self, emit: &mut impl FnMut(&str)) {
        // No word has a `#`.
        let mut emit = |word: &str| match word.len() > MAX_WORD_BYTES {
            true => emit(&format!("#{:032x}", XxHash3_128::oneshot(word.as_bytes()))),
            false => emit(word),
        };
        if !self.text.is_empty() {
            emit(&self.text);
        }
        if let Some(last @ 1..) = self.last_unspaced {
            emit(&self.text[last..]);
        }
    }
}

/// Accents, Hebrew and Arabic vowel points, soft hyphens, joiners and variation selectors.
fn is_ignored(letter: char) -> bool {
    let is_point = matches!(letter, '\u{591}'..='\u{5c7}' | '\u{64b}'..='\u{65f}') && is_combining_mark(letter);
    is_point || matches!(letter, '\u{ad}' | '\u{300}'..='\u{36f}' | '\u{200c}'..='\u{200d}' | '\u{fe00}'..='\u{fe0f}')
}

/// Whether the script is written without spaces: Thai, Lao, Burmese, Khmer, Japanese or Chinese.
fn is_unspaced_script(letter: char) -> bool {
    matches!(letter,
        '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}' | '\u{3005}'..='\u{30ff}'
        | '\u{3400}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{3ffff}')
}

/// The usual plain spelling of letters that NFKD does not decompose.
fn fold_letter(letter: char) -> Option<&'static str> {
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
