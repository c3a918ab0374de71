//! Decoding a request's body with the codec crate.
//!
//! Bytes after the last field are ignored, as Kafka ignores them. Decoded strings and bytes are slices of the frame and
//! hold the buffer that it was read into: copy what is kept longer than the request.
//!
//! The codec reserves what a message claims, so [`schema`] looks at it first. An empty string takes one byte of a frame and
//! 32 or more when decoded, so fields are counted, too: a request may have [`MAX_FIELDS`].

use bytes::Bytes;
use kafka_protocol::protocol::Request;

use super::reader::DecodeError;
use super::schema;

/// Fields of one request, a length and what follows it apart. A decoded request takes at most some 60 bytes for each.
pub const MAX_FIELDS: usize = 1 << 20;

/// Decodes a body. For OffsetCommit, OffsetFetch and ListOffsets use [`super::codec_gaps`], for Produce
/// [`super::produce`].
pub fn decode<T: Request>(body: &Bytes, version: i16) -> Result<T, DecodeError> {
    schema::check_request(T::KEY, version, body, MAX_FIELDS)?;
    T::decode(&mut body.clone(), version).map_err(|error| DecodeError::Codec(error.to_string()))
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::messages::DescribeGroupsRequest;
    use kafka_protocol::protocol::Encodable;

    use super::*;

    fn groups(count: usize) -> Bytes {
        let mut bytes = BytesMut::new();
        DescribeGroupsRequest::default()
            .with_groups(vec![Default::default(); count])
            .encode(&mut bytes, 5)
            .unwrap();
        bytes.freeze()
    }

    #[test]
    fn many_tiny_fields_are_refused() {
        assert_eq!(
            decode::<DescribeGroupsRequest>(&groups(100_000), 5)
                .unwrap()
                .groups
                .len(),
            100_000
        );
        let limit = MAX_FIELDS;
        assert_eq!(
            decode::<DescribeGroupsRequest>(&groups(2 * MAX_FIELDS), 5),
            Err(DecodeError::TooManyFields { limit })
        );
        let cut = groups(10).slice(..5);
        assert!(matches!(
            decode::<DescribeGroupsRequest>(&cut, 5),
            Err(DecodeError::TooManyElements { .. })
        ));
    }
}
