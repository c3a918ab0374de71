use bytes::BytesMut;

use super::*;

#[test]
fn fields_round_trip_and_every_prefix_is_an_error() {
    for flexible in [false, true] {
        let mut out = Writer::new(BytesMut::new(), flexible);
        out.nullable_string(None);
        out.structures(["é", ""], Writer::string);
        out.i32_array(&[-1, 7]);
        out.byte_array(&[0xff; 200]);
        out.tagged_fields(&[(3, "x".into()), (300, "y".into())].into());
        let read = |bytes: &[u8]| {
            let mut reader = Reader::new(bytes, flexible);
            assert_eq!(reader.nullable_string()?, None);
            assert_eq!(reader.structures(Reader::string)?, ["é", ""]);
            assert_eq!(reader.i32_array()?, [-1, 7]);
            assert_eq!(reader.bytes()?, [0xff; 200]);
            let field = reader.tagged_field(300)?.map(|field| field.rest());
            assert_eq!(field, flexible.then_some(&b"y"[..]));
            Ok::<_, DecodeError>(reader.remaining())
        };
        assert_eq!(read(&out.bytes), Ok(0));
        assert!((0..out.bytes.len()).all(|len| read(&out.bytes[..len]).is_err()));
    }
}

#[test]
fn rejects_what_kafka_cannot_represent() {
    let varint = |last: u8| Reader::new(&[0xff, 0xff, 0xff, 0xff, last], true).unsigned_varint();
    assert_eq!(
        (varint(0x0f), varint(0x10)),
        (Ok(u32::MAX), Err(DecodeError::VarintTooLong))
    );
    let mut out = Writer::new(BytesMut::new(), true);
    out.byte_array(&vec![b'x'; MAX_STRING_LEN + 1]);
    assert_eq!(
        Reader::new(&out.bytes, true).string(),
        Err(DecodeError::StringTooLong(MAX_STRING_LEN + 1))
    );
}
