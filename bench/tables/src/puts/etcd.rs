//! A minimal gRPC client for etcd's `Put`, with one HTTP/2 stream per call.

use bytes::{BufMut, Bytes, BytesMut};
use h2::client::SendRequest;
use http::{HeaderMap, Request};
use tokio::net::TcpStream;

use crate::measure::Result;

/// A connection; its clones share it.
#[derive(Clone)]
pub struct Etcd {
    requests: SendRequest<Bytes>,
    uri: String,
}

impl Etcd {
    pub async fn connect(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (requests, connection) = h2::client::handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Etcd {
            requests,
            uri: format!("http://{address}/etcdserverpb.KV/Put"),
        })
    }

    pub async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        let request = Request::post(&self.uri)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let mut requests = self.requests.clone().ready().await?;
        let (response, mut send) = requests.send_request(request, false)?;
        send.send_data(encode_put_request(key.as_bytes(), value)?, true)?;
        let response = response.await?;
        let head = response.headers().clone();
        let mut body = response.into_body();
        while let Some(data) = body.data().await {
            let length = data?.len();
            body.flow_control().release_capacity(length)?;
        }
        // A response without a body has its status in the headers instead of the trailers.
        let trailers = body.trailers().await?.unwrap_or(head);
        match trailers.get("grpc-status").is_some_and(|status| status == "0") {
            true => Ok(()),
            false => Err(error_message(&trailers).into()),
        }
    }
}

/// Encodes a gRPC frame (compression flag and length) with a `PutRequest`: field 1 is the key, field 2 the value.
fn encode_put_request(key: &[u8], value: &[u8]) -> Result<Bytes> {
    let mut fields = BytesMut::new();
    for (tag, field) in [(0x0a, key), (0x12, value)] {
        // Longer fields would need a multi-byte varint.
        let length = u8::try_from(field.len()).ok().filter(|length| *length < 0x80);
        fields.put_u8(tag);
        fields.put_u8(length.ok_or("a field is too long")?);
        fields.put_slice(field);
    }
    let mut message = BytesMut::new();
    message.put_u8(0);
    message.put_u32(fields.len() as u32);
    message.put(fields);
    Ok(message.freeze())
}

fn error_message(trailers: &HeaderMap) -> String {
    let reason = trailers
        .get("grpc-message")
        .map(|reason| String::from_utf8_lossy(reason.as_bytes()));
    format!("etcd rejected the request: {}", reason.unwrap_or_default())
}
