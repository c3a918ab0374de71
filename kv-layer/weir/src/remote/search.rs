//! Searches: the condition goes as text with its values apart, and rows are read here as what they are.

use bytes::Bytes;
use model::{Cursor, Error, Find, Index, KvRow, Order, Page, PredicateRead, QuerySnapshot, Result, Revision, Shape};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::aggregate::too_old;
use super::json::{self, TableBody, read, unreadable};
use super::rows::{self, Rows};
use super::{Table, json::Key};

/// The most rows of a page.
const MAX_ROWS: usize = 10_000;

#[derive(Deserialize)]
struct Count {
    count: u64,
}

#[derive(Deserialize)]
struct Explained {
    explain: String,
}

#[derive(Deserialize)]
struct Stats {
    indexes: Vec<String>,
}

/// The words of a search, and some more.
pub(super) fn words(find: &Find, more: &[(&str, Value)]) -> Result<Map<String, Value>> {
    let (condition, arguments) = find.condition.with_arguments();
    let prefix = serde_json::to_value(Key::from(&find.prefix[..])).map_err(unreadable)?;
    let given = [
        ("where", json!(condition), condition != "true"),
        ("arg", json!(arguments), !arguments.is_empty()),
        ("order", json!(Order::text(&find.order)), !find.order.is_empty()),
        ("prefix", prefix, !find.prefix.is_empty()),
        ("key", json!(find.in_key.to_string()), !find.in_key.paths().is_empty()),
        ("scan", json!(true), find.scan),
    ];
    let given = given.into_iter().filter(|(.., is_given)| *is_given);
    let given = given.map(|(name, value, _)| (name.to_owned(), value));
    let more = more.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
    Ok(given.chain(more).collect())
}

/// A search of a topic that a transaction rests on.
pub(super) fn rested_on(topic: &str, searched: &PredicateRead) -> Result<Map<String, Value>> {
    let revisions = |revisions: &[Revision]| revisions.iter().map(Revision::to_string).collect::<Vec<_>>();
    let mut more = vec![("topic", json!(topic)), ("seen", json!(revisions(&searched.ends)))];
    let cursors = [("after", &searched.find.after), ("until", &searched.until)];
    let cursors = cursors
        .into_iter()
        .filter_map(|(name, cursor)| Some((name, cursor.as_ref()?)));
    more.extend(cursors.map(|(name, cursor)| (name, json!(cursor.to_string()))));
    more.extend((!searched.found.is_empty()).then(|| ("found", json!(revisions(&searched.found)))));
    words(&searched.find, &more)
}

pub(super) fn limited(find: &Find) -> Option<(&'static str, Value)> {
    find.limit.map(|limit| ("limit", json!(limit)))
}

fn selected(shape: &impl Shape) -> Option<(&'static str, Value)> {
    shape.select().map(|select| ("select", json!(select.to_string())))
}

impl Table {
    pub(super) async fn search(&self, words: Map<String, Value>) -> Result<Option<Bytes>> {
        let find = Some(words);
        self.ask(TableBody {
            find,
            ..TableBody::default()
        })
        .await
        .map_err(too_old)
    }

    /// All that is found, as it comes.
    async fn all(&self, find: &Find, mut more: Vec<(&str, Value)>) -> Result<Rows> {
        more.push(("all", json!(true)));
        let find = Some(words(find, &more)?);
        let question = self.question(TableBody {
            find,
            ..TableBody::default()
        })?;
        Rows::of(&self.client, |pool, reader| rows::lines(pool, question, reader))
            .begin()
            .await
            .map_err(too_old)
    }

    pub(crate) async fn rows<S: Shape>(&self, find: &Find, shape: S) -> Result<Vec<S::Row>> {
        if find.has_order() {
            return Ok(self.page(find, shape).await?.rows);
        }
        let (mut found, most) = (Vec::new(), find.limit.unwrap_or(usize::MAX));
        if most == 0 {
            return Ok(found);
        }
        // Where some may be left out here, it is not known how many are needed.
        let limit = limited(find).filter(|_| !find.skip_invalid);
        let more = limit.into_iter().chain(selected(&shape)).collect();
        let mut rows = self.all(find, more).await?;
        while found.len() < most
            && let Some(row) = rows.next().await?
        {
            found.extend(find.read(&shape, row)?);
        }
        Ok(found)
    }

    pub(crate) async fn page<S: Shape>(&self, find: &Find, shape: S) -> Result<Page<S::Row>> {
        Ok(self.pages(find, shape, false).await?.0)
    }

    pub(crate) async fn page_seen<S: Shape>(&self, find: &Find, shape: S) -> Result<(Page<S::Row>, QuerySnapshot)> {
        let (page, seen) = self.pages(find, shape, true).await?;
        // A table that does not exist has no rows, and gets these keys.
        let seen = seen.map_or_else(|| self.unseen(), Ok)?;
        Ok((page, seen))
    }

    fn unseen(&self) -> Result<QuerySnapshot> {
        Ok(QuerySnapshot {
            keys: self.key_format()?,
            ends: Vec::new(),
        })
    }

    /// As many pages of the server as are wanted, and what the first one has surely seen if that is asked for.
    async fn pages<S: Shape>(
        &self,
        find: &Find,
        shape: S,
        asks: bool,
    ) -> Result<(Page<S::Row>, Option<QuerySnapshot>)> {
        let (mut found, mut after, mut seen) = (Vec::new(), find.after.clone(), None);
        let most = find.limit.unwrap_or(usize::MAX);
        while found.len() < most {
            let mut more = vec![("limit", json!((most - found.len()).min(MAX_ROWS)))];
            more.extend(after.map(|after| ("after", json!(after.to_string()))));
            more.extend(selected(&shape));
            more.extend((asks && seen.is_none()).then_some(("seen", json!(true))));
            let Some(text) = self.search(words(find, &more)?).await? else {
                return Ok((Page::new(found, None), seen));
            };
            let page: json::Page<'_> = read(&text)?;
            if asks && seen.is_none() {
                seen = Some(page.seen()?);
            }
            for row in &page.rows {
                found.extend(find.read(&shape, row.row()?)?);
            }
            after = page.next.map(|next| next.parse::<Cursor>()).transpose()?;
            if after.is_none() {
                break;
            }
        }
        Ok((Page::new(found, after), seen))
    }

    pub(crate) async fn count<S>(&self, find: &Find, _: S) -> Result<u64> {
        if find.limit == Some(0) {
            return Ok(0);
        }
        let more: Vec<_> = limited(find).into_iter().chain([("count", json!(true))]).collect();
        let unsorted = Find {
            order: Vec::new(),
            ..find.clone()
        };
        match self.search(words(&unsorted, &more)?).await? {
            Some(text) => Ok(read::<Count>(&text)?.count),
            None => Ok(0),
        }
    }

    pub(crate) async fn len(&self) -> Result<u64> {
        self.count(&Find::all(model::Condition::All), ()).await
    }

    pub(super) async fn search_stats(&self) -> Result<Vec<Index>> {
        let words = words(&Find::all(model::Condition::All), &[("stats", json!(true))])?;
        match self.search(words).await? {
            Some(text) => Index::list(&read::<Stats>(&text)?.indexes.join(" ")),
            None => Ok(Vec::new()),
        }
    }

    /// `is_page`: the rows are wanted in their order.
    pub(crate) async fn explain(&self, find: &Find, is_page: bool) -> Result<String> {
        // The server gives a page a limit where none is said.
        let is_page = is_page && find.limit.is_some_and(|limit| limit <= MAX_ROWS);
        let more = [("explain", json!(true)), ("all", json!(!is_page))];
        let more: Vec<_> = more.into_iter().chain(limited(find)).collect();
        let text = self.search(words(find, &more)?).await?;
        let text = text.ok_or_else(|| self.no_topic())?;
        Ok(read::<Explained>(&text)?.explain)
    }

    pub(crate) async fn scan(&self) -> Result<Rows> {
        self.all(&Find::all(model::Condition::All), Vec::new()).await
    }

    /// In the order of the keys, which pages have.
    pub(crate) async fn walk(&self, prefix: &[u8]) -> Result<Rows> {
        let (table, mut find) = (self.clone(), Find::all(model::Condition::All));
        find.prefix = prefix.to_vec();
        let mut after = None::<String>;
        let read_pages = |pool: std::sync::Arc<super::pool::Pool>, reader: rows::Reader| async move {
            loop {
                let mut more = vec![("limit", json!(super::MAX_ROWS))];
                more.extend(after.take().map(|after| ("after", json!(after))));
                let find = Some(words(&find, &more)?);
                let question = table.question(TableBody {
                    find,
                    ..TableBody::default()
                })?;
                let Some(text) = rows::whole(&pool, &question).await? else {
                    return Ok(());
                };
                let page: json::Page<'_> = read(&text)?;
                let rows = page.rows.iter().map(|row| row.row()).collect();
                after = page.next;
                if reader.send(rows).await.is_err() || after.is_none() {
                    return Ok(());
                }
            }
        };
        Rows::of(&self.client, read_pages).begin().await
    }

    pub(crate) async fn matches<M>(&self, find: &Find, matcher: M) -> Result<Matches<M>> {
        Ok(Matches {
            rows: self.all(find, Vec::new()).await?,
            _matcher: matcher,
        })
    }
}

/// Rows that meet a condition, as the server sees them.
pub(crate) struct Matches<M> {
    rows: Rows,
    _matcher: M,
}

impl<M> Matches<M> {
    pub(crate) async fn next(&mut self) -> Result<Option<KvRow>> {
        self.rows.next().await
    }

    /// What is no JSON is left out by the server, as no row.
    pub(crate) fn into_left_out(self) -> Option<Error> {
        None
    }
}
