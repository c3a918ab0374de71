//! Tokenization and relevance ranking.

use bytes::Bytes;
use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::{Condition, Find, Index, KeyFormat, Ranking};

fn words(text: &str) -> String {
    let mut words = Vec::new();
    each_word(&Found::Text(text.into()), &mut |word| words.push(word.to_owned()));
    words.join(" ")
}

fn matches(words: &str) -> Condition {
    Condition::parse("body matches $1", &[json!(words)]).unwrap()
}

fn row(body: impl serde::Serialize) -> Vec<u8> {
    json!({ "body": body }).to_string().into_bytes()
}

#[test]
fn tokenizer_splits_words_and_folds_case_and_accents() {
    for (text, expected) in [
        ("Rust, tea & HTTP/2!", "rust tea http 2"),
        (
            "Crème brûle\u{301}e, STRAẞE, Tromsø, Łódź",
            "creme brulee strasse tromso lodz",
        ),
        (
            "ΟΔΌΣ οδός İstanbul ﬁn Ｒｕｓｔ Tee\u{ad}kanne",
            "οδοσ οδοσ istanbul fin rust teekanne",
        ),
        ("हिन्दी भाषा", "हिन्दी भाषा"),
        ("Weir™ and Tea℠, Rust®", "weir and tea rust"),
        ("in東京都x", "in 東 東京 京 京都 都 x"),
        ("\u{20dd} — 🍵", ""),
    ] {
        assert_eq!(words(text), expected);
    }
    let long = |end| words(&format!("{}{end}", "a".repeat(1_000)));
    assert!(long('b').len() <= 64 && long('b') == long('B') && long('b') != long('c'));
}

#[test]
fn match_requires_all_words() {
    let holds = |words: &str, row: Vec<u8>| matches(words).holds(&row).unwrap();
    assert!(holds("tea RUST tea", row("Rust and tea.")) && holds("rust tea", row(json!(["tea", 7, "rust"]))));
    assert!(holds("\"rust\" -tea* (", row("rust tea")) && holds("京都", row("東京都")));
    assert!(!holds("rust tea", row("rust rust teas")) && !holds("7", row(7)) && !holds("都京", row("東京都")));
    assert!(!holds("", row("tea")) && !holds("?!", row("?!")));
    let many = vec!["a matches 'x'"; MAX_MATCH_CLAUSES + 1].join(" or ");
    assert!(many.parse::<Condition>().unwrap_err().to_string().contains("'matches'"));
}

#[test]
fn search_size_limit_counts_each_argument_reference() {
    let half = [json!("a".repeat(MAX_SEARCH_BYTES / 2))];
    let parse = |times| Condition::parse(&vec!["a matches $1"; times].join(" or "), &half);
    assert!(parse(2).is_ok());
    assert!(parse(3).unwrap_err().to_string().contains("fewer words"));
}

#[test]
fn text_index_serves_only_full_text_search() {
    let index: Index = "post.body:TEXT".parse().unwrap();
    assert!(index.is_text() && index.to_string() == "post.body:text");
    let condition: Condition = "post.body = 'tea'".parse().unwrap();
    assert_eq!(index.lookup(&condition), None);
    assert_eq!(index.lookup_in_order(&Condition::All, &index.fields()[0]), None);
    assert_eq!("body".parse::<Index>().unwrap().lookup(&matches("tea")), None);
    assert!("a+b:text".parse::<Index>().is_err() && "a:text:unique".parse::<Index>().is_err());
}

#[test]
fn score_favors_rare_terms_repeats_and_short_texts() {
    let terms = SearchTerms::all(&(matches("rare") | matches("common") | !matches("never")));
    let statistics = |with| TermStatistics {
        rows: 100,
        length: 300,
        each: vec![with],
    };
    let relevance = Relevance::new(terms, vec![statistics(2).weights(), statistics(90).weights()]);
    let texts = [
        "rare common x",
        "rare x x",
        "common common x",
        "common x x",
        "common x x x",
        "never",
    ];
    let scores = texts.map(|text| relevance.score(&row(text)).unwrap());
    assert!(scores.is_sorted_by(|one, next| one > next), "{scores:?}");

    // The cursor alone is enough to reproduce the ranking.
    let mut find = Find::all(matches("rare") | matches("common"));
    find.after = Some(relevance.beginning().to_string().parse().unwrap());
    let ranking = Ranking::of(&find, Vec::new(), KeyFormat::default()).unwrap();
    let rank = ranking.rank(&Bytes::from("k"), &row(texts[1])).unwrap();
    assert_eq!(ranking.behind(&rank), relevance.cursor(scores[1], b"k"));
    find.condition = matches("rare");
    assert!(Ranking::of(&find, Vec::new(), KeyFormat::default()).is_err());
}

proptest! {
    #[test]
    fn a_text_with_words_matches_itself(text in "(\\PC|[ a東か\u{3099}\u{301}]){0,90}") {
        let has_words = !words(&text).is_empty();
        prop_assert_eq!(matches(&text).holds(&row(&text)), Ok(has_words));
        prop_assert_eq!(matches(&text).to_string().parse(), Ok(matches(&text)));
    }
}
