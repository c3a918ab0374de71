//! A fetch that was run ahead must give what it would have given later.

use super::*;

const MAX_BYTES: u64 = 700;

fn committed_log(seed: u64) -> Fixture {
    let mut fixture = Fixture::new(seed);
    (0..20).for_each(|_| fixture.append(false).unwrap());
    fixture.flush();
    fixture.log.set_high_watermark(fixture.log.end());
    fixture
}

#[test]
fn fetches_are_the_same_after_any_read_ahead() {
    for seed in 0..20 {
        let (mut fixture, mut plain) = (committed_log(seed), committed_log(seed));
        let mut random = Random(seed);
        for _ in 0..100 {
            let mut request = || {
                (
                    fixture.ends[random.below(3) as usize * 8].offset,
                    MAX_BYTES << random.below(2),
                )
            };
            let (ahead, (from, max_bytes)) = (request(), request());
            fixture.log.reader().read_ahead(ahead.0, ahead.1, random.percent(50));
            for it in [&mut fixture, &mut plain].into_iter().filter(|it| it.ends.len() < 30) {
                it.append(true).unwrap();
                it.log.set_high_watermark(it.log.end());
            }
            let limit = fixture.ends[random.between(1, fixture.ends.len() as u64 - 1) as usize];
            let verifies = random.percent(50);
            let fetch = |it: &Fixture| {
                let fetched = it
                    .log
                    .reader()
                    .fetch_stable(from, limit, max_bytes, verifies)
                    .unwrap()?;
                let counts = (fetched.available, fetched.record_count(), fetched.next_offset());
                Some((fetched.slice.read().unwrap(), counts))
            };
            assert_eq!(fetch(&fixture), fetch(&plain), "seed {seed}");
        }
    }
}

#[test]
fn range_that_was_read_ahead_is_not_read_again() {
    let fixture = committed_log(1);
    let reader = fixture.log.reader();
    reader.read_ahead(0, MAX_BYTES, true);
    fixture.disk.flip_bit(&segment_path(), 70, 0).unwrap();
    fixture.disk.drop_cache();
    let is_valid = || reader.fetch_verified(0, reader.end(), MAX_BYTES).is_ok();
    assert_eq!([is_valid(), is_valid()], [true, false]);
}

#[test]
fn read_ahead_hides_no_corruption() {
    assert_catches(Bug::ReadAheadSkipsChecksum, || {
        for verifies_crcs in [true, false] {
            let fixture = committed_log(1);
            let (reader, in_second_batch) = (fixture.log.reader(), fixture.ends[1].position + 62);
            fixture.disk.flip_bit(&segment_path(), in_second_batch, 0).unwrap();
            fixture.disk.drop_cache();
            reader.read_ahead(0, MAX_BYTES, verifies_crcs);
            assert!(reader.fetch_verified(0, reader.end(), MAX_BYTES).is_err());
        }
    });
}
