//! Gathers pages, counts, groups, samples and statistics.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use model::{
    AsStored, Condition, Find, Groups, KvRow, Ranking, Relevance, Revision, Sample, SearchTerms, Shape, TermStatistics,
};
use serde_json::Value;
use table_api::{Operation, Output, Page, Reply, Search, check_has_fields};
use tables::{Preference, merge_pages};

use super::{Gather, MergedStream, QueryPhase, SubRequestOptions, SubRequestResult};
use crate::service::columns::compares_values;
use crate::service::{Outcome, Result, offload_if_large, unexpected_reply};

impl Gather<'_> {
    pub(super) async fn search(&self, search: &Arc<Search>) -> Result<Outcome> {
        if search.output == Output::Summary || search.select.is_some() {
            check_has_fields(self.topic.values())?;
        }
        self.context.wait_for_memory().await?;
        // The slot limits how many queries hold partial results in memory while they wait for their other parts.
        let _slot = match &self.service.slots {
            Some(_) => {
                self.service
                    .with_timeout(self.service.gather_slots.acquire(search.find.scan, self.context))
                    .await?
            }
            None => None,
        };
        Ok(Outcome::Reply(match search.output {
            _ if search.explain => self.explain(search).await?,
            Output::Page => self.project(search, self.gather_page(search).await?).await?,
            Output::Count => self.count(search).await?,
            Output::Summary => self.service.with_timeout(self.gather_aggregates(search)).await?,
            Output::Sample(rows) => {
                let (rows, warning) = self.service.with_timeout(self.sample(search, rows)).await?;
                let values = self.topic.values();
                self.project(
                    search,
                    Page {
                        rows,
                        values,
                        warning,
                        ..Page::default()
                    },
                )
                .await?
            }
            Output::Stats => self.stats(search).await?,
            Output::All => {
                let results = self
                    .scatter_search(search, &self.sub_request_options(search).await?)
                    .await?;
                let rows = MergedStream::for_rows(self.node(), results, search.find.limit.unwrap_or(usize::MAX))?;
                return Ok(self.stream(rows));
            }
        }))
    }

    async fn scatter_search(&self, search: &Arc<Search>, options: &SubRequestOptions) -> Result<Vec<SubRequestResult>> {
        let find = &search.find;
        let preference = match search.output {
            Output::Stats => Preference::Leader,
            _ if find.scan => Preference::Even,
            _ => self.prefer_local(),
        };
        let key = find
            .key
            .as_deref()
            .filter(|_| !search.seen && search.output != Output::Stats);
        self.scatter(Operation::Search(search.clone()), options, preference, key)
            .await
    }

    async fn collect_replies(&self, search: &Arc<Search>, options: &SubRequestOptions) -> Result<Vec<Reply>> {
        let results = self.scatter_search(search, options).await?;
        results.into_iter().map(|result| result.outcome.into_reply()).collect()
    }

    /// Counts the table's rows first if the query depends on their number.
    async fn sub_request_options(&self, search: &Search) -> Result<SubRequestOptions> {
        let find = match search.output {
            Output::Summary | Output::Sample(_) => &search.find.as_set(),
            _ => &search.find,
        };
        let mut options = SubRequestOptions {
            columns: compares_values(search).then(|| self.columns.checksum()),
            ..SubRequestOptions::default()
        };
        if search.explain || self.topic.is_limited_by_size(find, search.output == Output::Page) {
            options.table_rows = Some(self.sum_counts(&Arc::new(Search::count_all()), &options).await?.0);
        }
        Ok(options)
    }

    async fn sum_counts(&self, search: &Arc<Search>, options: &SubRequestOptions) -> Result<(u64, Option<String>)> {
        let (mut sum, mut warnings) = (0, Vec::new());
        for reply in self.collect_replies(search, options).await? {
            let Reply::Count(count, warning) = reply else {
                return Err(unexpected_reply());
            };
            sum += count;
            warnings.push(warning);
        }
        Ok((sum, common_warning(warnings)))
    }

    async fn count(&self, search: &Arc<Search>) -> Result<Reply> {
        let (count, warning) = self
            .sum_counts(search, &self.sub_request_options(search).await?)
            .await?;
        let limit = search.find.limit.map_or(u64::MAX, |limit| limit as u64);
        Ok(Reply::Count(count.min(limit), warning))
    }

    async fn explain(&self, search: &Arc<Search>) -> Result<Reply> {
        let (mut first, mut warnings) = (None, Vec::new());
        let options = self.sub_request_options(search).await?;
        for reply in self.collect_replies(search, &options).await? {
            let Reply::Plan(plan, warning) = reply else {
                return Err(unexpected_reply());
            };
            first.get_or_insert(plan);
            warnings.push(warning);
        }
        Ok(Reply::Plan(first.unwrap_or_default(), common_warning(warnings)))
    }

    /// Merges one page from all parts. Rows are not projected yet, because the sort order may use unselected fields.
    async fn gather_page(&self, search: &Arc<Search>) -> Result<Page> {
        let (mut find, mut options) = (
            search.find.clone().typed(&self.columns),
            self.sub_request_options(search).await?,
        );
        if find.is_ranked() && find.after.is_none() {
            find.after = Some(self.gather_term_weights(search).await?.beginning());
            options.start = find.after.as_ref().map(ToString::to_string);
        }
        let (values, keys) = (self.topic.values(), self.topic.key_format().await?);
        let (mut pages, mut warnings, mut ends, mut bytes) = (Vec::new(), Vec::new(), Vec::new(), 0);
        for reply in self.collect_replies(search, &options).await? {
            bytes += reply.size();
            let Reply::Page(page) = reply else {
                return Err(unexpected_reply());
            };
            pages.push(model::Page::new(
                page.rows,
                page.next.map(|next| next.parse()).transpose()?,
            ));
            warnings.push(page.warning);
            ends.extend(page.seen.into_iter().flat_map(|(ends, _)| ends));
        }
        ends.sort_by_cached_key(|end| end.parse::<Revision>().ok().map(|end| end.partition));
        let seen = search.seen.then(|| (ends, keys.to_string()));
        let order = AsStored::new(values, find.in_key.clone()).whole_order(&find.order);
        let ranking = Ranking::of(&find, order, keys)?;
        let page = offload_if_large(bytes, move || merge_pages(&find, &ranking, pages)).await??;
        Ok(Page {
            rows: page.rows,
            values,
            next: page.next.map(|next| next.to_string()),
            seen,
            warning: common_warning(warnings),
        })
    }

    /// The weights of a full-text query's words in the whole table.
    async fn gather_term_weights(&self, search: &Arc<Search>) -> Result<Relevance> {
        let find = &search.find;
        // In a transaction, the order must not depend on rows that the query does not return.
        if search.seen || !self.topic.uses_text_index(find) {
            return Ok(Relevance::even(&find.condition));
        }
        let terms = SearchTerms::all(&find.condition);
        let mut totals: Vec<_> = terms.iter().map(TermStatistics::new).collect();
        let options = SubRequestOptions {
            step: QueryPhase::Terms,
            ..SubRequestOptions::default()
        };
        for reply in self.collect_replies(search, &options).await? {
            let Reply::Document(mut document) = reply else {
                return Err(unexpected_reply());
            };
            let part: Vec<(u64, u64, Vec<u64>)> =
                serde_json::from_value(document["terms"].take()).map_err(|_| unexpected_reply())?;
            for (total, (rows, length, each)) in totals.iter_mut().zip(part) {
                (total.rows, total.length) = (total.rows + rows, total.length + length);
                total.each.iter_mut().zip(each).for_each(|(total, rows)| *total += rows);
            }
        }
        Ok(Relevance::new(
            terms,
            totals.iter().map(TermStatistics::weights).collect(),
        ))
    }

    async fn project(&self, search: &Arc<Search>, mut page: Page) -> Result<Reply> {
        if let Some(select) = search.select.clone() {
            let (bytes, rows) = (page.rows.iter().map(|row| row.value.len()).sum(), page.rows);
            let selected = move || rows.into_iter().map(|row| select.of(row)).collect::<model::Result<_>>();
            page.rows = offload_if_large(bytes, selected).await??;
        }
        Ok(Reply::Page(page))
    }

    /// Calls `take` with each row that `limit` and `after` select. This needs the merged order of the whole table.
    async fn for_each_selected_row(
        &self,
        search: &Search,
        mut take: impl FnMut(&KvRow) -> model::Result<()>,
    ) -> Result<()> {
        let (mut after, mut left) = (search.find.after.clone(), search.find.limit.unwrap_or(usize::MAX));
        while left > 0 {
            let page = self.gather_page(&Arc::new(search.page(after.as_ref(), left)?)).await?;
            page.rows.iter().try_for_each(&mut take)?;
            let Some(next) = page.next else { break };
            (after, left) = (Some(next.parse()?), left.saturating_sub(page.rows.len()));
        }
        Ok(())
    }

    async fn gather_aggregates(&self, search: &Arc<Search>) -> Result<Reply> {
        let mut partials = Vec::new();
        if is_paginated(&search.find) {
            let mut groups = Groups::typed(&search.summary, &Condition::All, &self.columns);
            self.for_each_selected_row(search, |row| groups.add(row)).await?;
            partials.push(groups.into_partial());
        } else {
            let options = self.sub_request_options(search).await?;
            for reply in self.collect_replies(search, &options).await? {
                let Reply::Summary(_, partial) = reply else {
                    return Err(unexpected_reply());
                };
                partials.push(partial);
            }
        }
        let (search, columns) = (search.clone(), self.columns.clone());
        offload_if_large(partials.iter().map(String::len).sum(), move || {
            let mut groups = Groups::typed(&search.summary, &Condition::All, &columns);
            partials.iter().try_for_each(|partial| groups.merge(partial))?;
            Ok(Reply::Summary(search.summary.columns(), groups.into_json()?))
        })
        .await?
    }

    async fn sample(&self, search: &Arc<Search>, rows: usize) -> Result<(Vec<KvRow>, Option<String>)> {
        let seed = RandomState::new().hash_one(());
        let (mut sample, mut warnings) = (Sample::new(rows, seed)?, Vec::new());
        if is_paginated(&search.find) {
            self.for_each_selected_row(search, |row| sample.add(row)).await?;
        } else {
            let options = SubRequestOptions {
                seed,
                ..self.sub_request_options(search).await?
            };
            for reply in self.collect_replies(search, &options).await? {
                let Reply::Page(page) = reply else {
                    return Err(unexpected_reply());
                };
                page.rows.iter().try_for_each(|row| sample.add(row))?;
                warnings.push(page.warning);
            }
        }
        Ok((sample.into_rows(), common_warning(warnings)))
    }

    async fn stats(&self, search: &Arc<Search>) -> Result<Reply> {
        let mut total = None;
        for reply in self.collect_replies(search, &SubRequestOptions::default()).await? {
            match (&mut total, reply) {
                (None, Reply::Document(first)) => total = Some(first),
                (Some(total), Reply::Document(part)) => add_stats(total, &part),
                _ => return Err(unexpected_reply()),
            }
        }
        total.map(Reply::Document).ok_or_else(unexpected_reply)
    }
}

fn is_paginated(find: &Find) -> bool {
    find.limit.is_some() || find.after.is_some()
}

/// Returns a warning only if every part has one. A part without rows sends an empty warning.
fn common_warning(warnings: Vec<Option<String>>) -> Option<String> {
    let warnings: Vec<_> = warnings.into_iter().collect::<Option<_>>()?;
    warnings.into_iter().find(|warning| !warning.is_empty())
}

/// Adds a part's statistics to `total`. Other fields, such as the state of unique indexes, keep the values of the first
/// partition's part.
fn add_stats(total: &mut Value, part: &Value) {
    let add =
        |total: &mut Value, part: &Value| *total = (total.as_u64().unwrap_or(0) + part.as_u64().unwrap_or(0)).into();
    for name in ["rows", "invalid", "bytes", "memory"] {
        add(&mut total[name], &part[name]);
    }
    for (reason, keys) in part["skipped"].as_object().into_iter().flatten() {
        add(&mut total["skipped"][reason], keys);
    }
    for (index, percent) in part["building"].as_object().into_iter().flatten() {
        let least = &mut total["building"][index];
        *least = least.as_u64().into_iter().chain(percent.as_u64()).min().into();
    }
}
