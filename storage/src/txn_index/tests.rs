use super::*;

const ENTRY: Aborted = Aborted {
    producer_id: 0x0102,
    first_offset: 3,
    last_offset: 4,
    last_stable_offset: 5,
};

#[test]
fn encoding_matches_kafka_format() {
    let mut bytes = [0; ENTRY_SIZE];
    (bytes[8], bytes[9], bytes[17], bytes[25], bytes[33]) = (1, 2, 3, 4, 5);
    assert_eq!(encode(&[ENTRY]), bytes);
    assert_eq!(decode(&bytes).collect::<Vec<_>>(), [ENTRY]);
}

#[test]
fn file_is_accepted_only_if_count_and_checksum_match() {
    let tally = Witness::of(0, &[ENTRY, ENTRY]).unwrap().tally.unwrap();
    let bytes = encode(&[ENTRY; 3]);
    assert_eq!(tally.find_in(&bytes), Some(vec![ENTRY; 2]));
    for at in 0..2 * ENTRY_SIZE {
        assert_eq!(tally.find_in(&bytes[..at]), None);
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        assert_eq!(tally.find_in(&flipped), None);
    }
}
