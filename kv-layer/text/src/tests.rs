//! The index must give the same results as searching the texts directly.

use std::collections::BTreeMap;

use model::{Found, SearchTerms, TermStatistics};
use proptest::prelude::*;

use super::*;

/// The latest text of each key, with its offset.
type Rows = BTreeMap<u8, (i64, String)>;

fn is_live(rows: &Rows, mark: &Mark) -> bool {
    rows.get(&mark.key[0]).is_some_and(|(offset, _)| *offset == mark.offset)
}

fn write(shelf: &mut SegmentSet, rows: &mut Rows, offset: &mut i64, writes: Vec<(u8, String)>) {
    let (mut builder, records) = (Builder::default(), writes.len());
    for (key, text) in writes {
        *offset += 1;
        let mark = Mark {
            key: [key; 11],
            offset: *offset,
        };
        builder.add(mark, &Found::Text(text.as_str().into())).unwrap();
        rows.insert(key, (*offset, text));
    }
    shelf
        .add(builder.finish().unwrap(), records, |mark| is_live(rows, mark))
        .unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn scores_survive_merges_and_serialization(
        steps in prop::collection::vec(prop::collection::vec((any::<u8>(), "([a-dÄ] ){0,6}"), 0..200), 1..9),
        words in "([a-e] ){0,3}",
    ) {
        let (mut shelf, mut rows, mut offset) = (SegmentSet::default(), Rows::new(), 0);
        steps.into_iter().for_each(|writes| write(&mut shelf, &mut rows, &mut offset, writes));
        let sought = SearchTerms::of(&format!("a matches '{words}'").parse().unwrap()).unwrap();
        let again = shelf.segments().iter().map(|it| Segment::from_bytes(&it.to_bytes().unwrap()).unwrap());
        let (shelf, mut census, mut found) = (SegmentSet::of(again.collect()), TermStatistics::new(&sought), Vec::new());
        shelf.segments().iter().for_each(|it| it.count(&sought.words, &mut census).unwrap());
        let weights = census.weights();
        for segment in shelf.segments() {
            segment.find(&sought.words, &weights, |mark, score| found.push((mark, score))).unwrap();
        }
        found.retain(|(mark, _)| is_live(&rows, mark));
        let mut found: Vec<_> = found.into_iter().map(|(mark, score)| (mark.key[0], score)).collect();
        found.sort_unstable();
        let counts = rows.iter().map(|(key, (_, text))| (*key, sought.count(&Found::Text(text.as_str().into()))));
        let met = counts.filter(|(_, counts)| counts.has_all());
        let expected: Vec<_> = met.map(|(key, counts)| (key, weights.score(counts.length, &counts.each))).collect();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn merges_bound_segment_count_and_drop_dead_rows() {
    let (mut shelf, mut rows, mut offset) = (SegmentSet::default(), Rows::new(), 0);
    for key in 0..60 {
        write(&mut shelf, &mut rows, &mut offset, vec![(key, "tea".to_owned())]);
        assert!(shelf.segments().len() < 6);
    }
    let bytes = shelf.segments()[0].to_bytes().unwrap();
    assert!(
        (0..bytes.len())
            .step_by(37)
            .all(|len| Segment::from_bytes(&bytes[..len]).is_err())
    );
    write(
        &mut shelf,
        &mut rows,
        &mut offset,
        (0..60).map(|key| (key, String::new())).collect(),
    );
    assert_eq!((shelf.rows(), shelf.size()), (0, 0));
}
