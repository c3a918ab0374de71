//! Tests for both backends. `embedded/shared_suite.rs` runs them on an embedded database, and the broker's tests on a
//! remote one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use serde::{Deserialize, Serialize};
use weir::Collection;

pub(crate) mod bulk;
pub(crate) mod bytes;
pub(crate) mod cached;
pub(crate) mod columns;
pub(crate) mod endings;
pub(crate) mod indexes;
pub(crate) mod keys;
pub(crate) mod point_in_time;
pub(crate) mod queries;
pub(crate) mod rows;
pub(crate) mod savepoints;
pub(crate) mod text;
pub(crate) mod transactions;
pub(crate) mod types;
pub(crate) mod watch;

/// Generates a test for each listed function. `$open` yields a database, and a guard that must live until the test
/// ends.
macro_rules! run_all {
    ($open:expr) => {
        $crate::shared::run_all! { $open;
            bytes {
                writes_check_their_preconditions,
                rejects_oversized_rows_and_invalid_topic_names,
                concurrent_increments_are_not_lost,
                keys_and_values_can_be_any_bytes,
                scan_prefix_returns_rows_in_key_order,
                rows_expire_after_their_ttl,
                polling_reader_does_not_starve_other_futures,
            }
            cached {
                writes_invalidate_cached_rows,
            }
            columns {
                every_condition_compares_by_declared_type,
                strict_table_rejects_unfit_writes_and_keeps_its_rows,
            }
            endings {
                aggregates_all_rows_and_groups,
                selects_fields_and_samples_rows,
                joins_return_related_rows,
            }
            indexes {
                lists_drops_and_alters_indexes,
                index_lookup_matches_full_scan,
                index_scan_finds_concurrently_updated_rows,
            }
            keys {
                numeric_keys_sort_numerically,
                composite_keys_sort_by_typed_fields,
                table_without_key_format_keeps_byte_order,
            }
            bulk {
                updates_deletes_and_rewrites_matching_rows,
                bulk_update_continues_after_undecodable_row,
            }
            point_in_time {
                reads_rows_as_of_time_or_revision,
                point_in_time_pages_are_in_key_order,
                watcher_group_resumes_after_confirmed_position,
            }
            queries {
                conditions_use_default_for_missing_fields,
                typed_conditions_match_rows_and_format_as_text,
                a_query_sorts_and_limits,
                count_starts_after_cursor,
                pagination_and_streaming_return_every_row_once,
                full_scan_of_large_table_requires_scan_option,
            }
            rows {
                rows_are_written_and_read_by_their_key,
                update_is_atomic_and_cannot_change_key,
                composite_keys_are_joined_and_escaped,
                decode_error_names_the_row,
                record_key_overrides_key_fields_in_value,
                non_json_records_are_skipped_after_switch_to_json,
                rejects_rows_that_cannot_be_deserialized,
                update_preserves_unknown_fields,
                queries_find_rows_that_omit_key_fields,
                works_without_async_runtime,
                all_futures_are_send,
            }
            savepoints {
                rolls_back_to_savepoint,
            }
            text {
                results_are_sorted_by_relevance,
                ranked_pagination_is_stable_under_concurrent_writes,
                transaction_conflicts_if_write_changes_search_results,
            }
            transactions {
                transactions_are_atomic,
                query_results_are_validated_at_commit,
                queries_see_own_writes,
                transaction_supports_kv_operations,
                explicit_commit_and_rollback,
                transaction_reports_revisions_from_before_its_writes,
            }
            types {
                before_write_runs_on_every_write_path,
                older_rows_are_converted_when_read_and_upgraded_once,
                one_row_that_conversion_changes_fails_a_query,
            }
            watch {
                row_that_stops_matching_is_reported_as_deleted,
                watch_delivers_every_change_and_resumes_from_cursor,
            }
        }
    };
    ($open:expr; $($topic:ident { $($name:ident,)* })*) => {
        $(mod $topic {
            $(#[tokio::test(flavor = "multi_thread")]
            async fn $name() {
                let (db, _guard) = $open.await;
                crate::shared::$topic::$name(db).await;
            })*
        })*
    };
}
pub(crate) use run_all;

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[collection("users")]
#[serde(rename_all = "camelCase")]
pub(crate) struct User {
    #[key]
    #[serde(alias = "login")]
    pub(crate) id: String,
    pub(crate) home_city: Option<String>,
    pub(crate) age: u32,
    #[serde(default)]
    pub(crate) active: bool,
    #[serde(default)]
    pub(crate) tags: BTreeSet<String>,
    #[serde(rename = "where", default)]
    pub(crate) address: Option<Address>,
    #[serde(default, skip_serializing_if = "Role::is_guest")]
    pub(crate) role: Role,
    #[serde(default, with = "cents")]
    pub(crate) balance: f64,
}

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
pub(crate) struct Address {
    pub(crate) zip: String,
    #[serde(default)]
    pub(crate) country: Country,
}

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
pub(crate) struct Country {
    pub(crate) code: String,
}

#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Default)]
pub(crate) enum Role {
    #[default]
    Guest,
    Admin,
}

impl Role {
    fn is_guest(&self) -> bool {
        *self == Role::Guest
    }
}

/// A balance is stored in cents.
pub(crate) mod cents {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(balance: &f64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_i64((balance * 100.0).round() as i64)
    }

    pub(super) fn deserialize<'d, D: Deserializer<'d>>(deserializer: D) -> Result<f64, D::Error> {
        Ok(i64::deserialize(deserializer)? as f64 / 100.0)
    }
}

/// Uses the default topic name, `order_line`.
#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub(crate) struct OrderLine {
    #[key]
    pub(crate) shop: String,
    #[key]
    pub(crate) number: u64,
    #[key]
    pub(crate) part: Part,
    pub(crate) amount: i64,
}

#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq)]
pub(crate) struct Part(i16);

pub(crate) fn user(id: &str, age: u32) -> User {
    User {
        id: id.into(),
        age,
        ..User::default()
    }
}

pub(crate) fn line(shop: &str, number: u64, part: i16) -> OrderLine {
    OrderLine {
        shop: shop.into(),
        number,
        part: Part(part),
        amount: 1,
    }
}

pub(crate) async fn ids(query: weir::Query<User>) -> Vec<String> {
    let users = query.order_by(|u| u.id).await.unwrap();
    users.into_iter().map(|user| user.id).collect()
}

/// Runs `work` on a thread without a runtime. Blocking on a future inside a Tokio task could hang.
pub(crate) fn without_runtime<R: Send>(work: impl FnOnce() -> R + Send) -> R {
    thread::scope(|scope| scope.spawn(work).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

pub(crate) struct ThreadWaker(Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks the current thread on a future.
pub(crate) fn block_on<F: Future>(work: F) -> F::Output {
    let waker = Waker::from(Arc::new(ThreadWaker(thread::current())));
    let mut work = std::pin::pin!(work);
    loop {
        match work.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(done) => return done,
            Poll::Pending => thread::park(),
        }
    }
}
