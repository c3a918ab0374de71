//! Quotas, as they are printed.

use client::admin::QuotaEntity;
use security::quota::{CLIENT_ID, IP, USER};
use serde::Serialize;

use crate::output::{Cell, Page, Report};

#[derive(Debug, Serialize)]
struct Quota {
    /// Names by their types; null is the default.
    entity: QuotaEntity,
    quota: String,
    value: f64,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct QuotaList(Vec<Quota>);

impl QuotaList {
    pub(super) fn new<'a>(quotas: impl Iterator<Item = (&'a QuotaEntity, &'a str, f64)>) -> Self {
        let quotas = quotas.map(|(entity, key, value)| Quota {
            entity: entity.clone(),
            quota: key.to_owned(),
            value,
        });
        QuotaList(quotas.collect())
    }
}

impl Report for QuotaList {
    fn draw(&self, page: &mut Page) {
        let row = |it: &Quota| {
            let name = |kind: &str| Cell::some(it.entity.get(kind).map(|name| name.as_deref().unwrap_or("(default)")));
            vec![
                name(USER),
                name(CLIENT_ID),
                name(IP),
                Cell::strong(&it.quota),
                Cell::plain(it.value),
            ]
        };
        page.table(
            &["user", "client id", "ip", "quota", ">value"],
            self.0.iter().map(row).collect(),
        );
    }
}
