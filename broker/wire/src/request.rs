//! Decoding a request's body with the codec crate.
//!
//! Bytes after the last field are ignored, as Kafka ignores them. Decoded strings and bytes are slices of the frame and
//! hold the buffer that it was read into: copy what is kept longer than the request.
//!
//! The codec preallocates the counts that a message declares, so [`validation`] validates it first. An empty string takes
//! one byte on the wire but 32 or more when decoded, so the number of fields is also limited to [`MAX_FIELDS`].

use bytes::Bytes;
use kafka_protocol::protocol::{Request, StrBytes};

use crate::{DecodeError, Reader};

/// Maximum fields per request; a length and its content count separately. Each takes up to about 60 bytes when decoded.
pub const MAX_FIELDS: usize = 1 << 20;

/// Decodes a body. For Produce use [`super::produce`].
pub fn decode<T: Request>(body: &Bytes, version: i16) -> Result<T, DecodeError> {
    validation::check_request(T::KEY, version, body, MAX_FIELDS)?;
    T::decode(&mut body.clone(), version).map_err(|error| DecodeError::Codec(error.to_string()))
}

/// Reads a nullable string as a slice of `frame`, which must contain the reader's input.
#[inline]
pub(crate) fn read_shared_string(reader: &mut Reader<'_>, frame: &Bytes) -> Result<Option<StrBytes>, DecodeError> {
    let text = reader
        .nullable_string_bytes()?
        .map(|text| StrBytes::from_utf8(frame.slice_ref(text)));
    text.transpose().map_err(|_| DecodeError::NotUtf8)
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
    fn rejects_too_many_fields() {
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
