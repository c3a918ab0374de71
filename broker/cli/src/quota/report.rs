//! Output of `weir quota`.

use client::admin::QuotaEntity;
use security::quota::{CLIENT_ID, IP, USER};
use serde::Serialize;

use crate::output::{Cell, Page, Report, Table};

#[derive(Debug, Serialize)]
struct Quota {
    /// Maps entity types to names. Null means the default entity.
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
        let name = |it: &Quota, kind: &str| {
            Cell::or_dash(it.entity.get(kind).map(|name| name.as_deref().unwrap_or("(default)")))
        };
        Table::of(&self.0)
            .column("user", |it| name(it, USER))
            .column("client id", |it| name(it, CLIENT_ID))
            .column("ip", |it| name(it, IP))
            .column("quota", |it| Cell::strong(&it.quota))
            .column(">value", |it| Cell::plain(it.value))
            .draw(page);
    }
}
