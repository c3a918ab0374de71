//! What a broker says that was built without the engine.

use std::sync::Arc;

use axum::http::StatusCode;
use tables::Tables;

use super::Unanswered;
use crate::config::DoorsConfig;
use crate::connection::Control;
use crate::connection::handover::HandedOver;
use crate::doors::{Rights, postgres};
use crate::entrance::Visitor;
use crate::inside::Inside;
use crate::registry::Registry;

const ABSENT: &str = "this broker was built without SQL: run Weir's Debian package or image, or build it with \
                      `cargo build --release -p weir-broker --features sql`";

/// Answers every query with how to get a broker that could.
pub struct Sql;

impl Sql {
    /// It needs nothing of what the engine does.
    pub fn new(_: &DoorsConfig, _: Arc<Tables>, _: Arc<Rights>, _: Arc<Inside>, _: Arc<Registry>) -> Self {
        Sql
    }

    pub(in crate::doors) async fn json(&self, _: Visitor, _: &str) -> Result<Vec<u8>, Unanswered> {
        Err((StatusCode::NOT_IMPLEMENTED, "not_built", ABSENT.to_owned()))
    }

    pub(in crate::doors) async fn converse(
        &self,
        mut stream: HandedOver,
        _: Visitor,
        _: &[(String, String)],
        _: Arc<Control>,
    ) {
        let _ = postgres::refuse(&mut stream, "0A000", ABSENT).await;
    }

    pub(in crate::doors) fn cancel(&self, _: [u8; 8]) {}
}
