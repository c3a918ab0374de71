//! Which bytes of a tail are written past the page cache.

use super::*;

impl Fixture {
    /// Appends five batches to the tail, and commits them.
    fn commit_more(&mut self) {
        (0..5).for_each(|_| self.append(true).unwrap());
        self.log.set_high_watermark(self.log.end());
    }

    fn bypass(&self) -> bool {
        let is_written = self.log.reader().write_unread_tail();
        assert!(self.bytes.starts_with(&self.stored()));
        is_written
    }
}

#[test]
fn unread_log_bypasses_the_cache_up_to_its_high_watermark() {
    let mut fixture = Fixture::new(1);
    fixture.commit_more();
    let committed = fixture.bytes.len();
    fixture.append(true).unwrap();
    assert_eq!([fixture.bypass(), fixture.bypass()], [true, false]);
    assert_eq!(fixture.stored().len(), committed - committed % 32);
    (0..100).for_each(|_| fixture.check_reads());
}

#[test]
fn read_keeps_writes_in_the_cache_for_two_periods() {
    let mut fixture = Fixture::new(1);
    fixture.commit_more();
    let reader = fixture.log.reader();
    reader.fetch_checked(0, reader.high_watermark(), 0).unwrap();
    for is_bypassed in [false, false, true] {
        assert_eq!(fixture.bypass(), is_bypassed);
        reader.age_reads();
    }
}

#[test]
fn failed_uncached_write_keeps_the_tail() {
    let mut fixture = Fixture::new(1);
    fixture.commit_more();
    fixture.disk.fail_next(Fault::NoSpace, &segment_path(), 1);
    assert!(!fixture.bypass());
    fixture.flush();
    assert_eq!(fixture.stored(), fixture.bytes);
}
