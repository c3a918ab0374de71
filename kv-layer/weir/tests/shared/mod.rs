//! What programs do with a database, whichever side has it: the embedded one runs this in `collection.rs`, a broker in its own tests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use serde::{Deserialize, Serialize};
use weir::Collection;

pub(crate) mod bytes;
pub(crate) mod cached;
pub(crate) mod endings;
pub(crate) mod indexes;
pub(crate) mod keys;
pub(crate) mod many;
pub(crate) mod past;
pub(crate) mod queries;
pub(crate) mod rows;
pub(crate) mod savepoints;
pub(crate) mod transactions;
pub(crate) mod types;
pub(crate) mod watch;

/// Runs each test on a database that `$open` gives, with what has to stay as long.
macro_rules! run_all {
    ($open:expr) => {
        $crate::shared::run_all! { $open;
            bytes {
                rows_are_written_under_conditions,
                what_cannot_be_is_refused_with_words_that_help,
                a_counter_that_many_threads_count_loses_nothing,
                keys_and_values_can_be_any_bytes,
                rows_with_a_prefix_come_in_the_order_of_their_keys,
                rows_end_when_they_are_to,
                who_asks_all_the_time_lets_others_have_their_turn,
            }
            cached {
                a_cache_follows_its_table,
            }
            endings {
                rows_are_summed_up_whole_and_in_groups,
                some_fields_are_read_or_some_rows,
                rows_come_with_those_that_belong_to_them,
            }
            indexes {
                indexes_and_settings_belong_to_the_topic,
                an_index_finds_what_a_search_of_all_rows_finds,
                rows_that_move_in_an_index_are_found_all_the_same,
            }
            keys {
                rows_with_numbers_as_keys_come_in_their_order,
                each_field_of_a_key_has_its_own_order,
                a_table_of_older_days_keeps_its_order,
            }
            many {
                many_rows_are_changed_by_a_condition,
                a_row_that_does_not_fit_keeps_no_other_from_being_changed,
            }
            past {
                rows_are_read_as_they_were,
                the_past_has_its_keys_in_their_order,
                a_group_goes_on_behind_what_it_has_confirmed,
            }
            queries {
                fields_that_a_row_lacks_have_their_default_in_conditions,
                conditions_find_rows_and_have_a_text,
                a_query_sorts_and_limits,
                pages_follow_each_other,
                a_large_table_is_searched_only_if_that_is_allowed,
            }
            rows {
                rows_are_written_and_read_by_their_key,
                a_row_is_changed_in_place_and_keeps_its_key,
                a_key_of_several_fields_is_joined,
                a_stored_row_that_does_not_fit_is_named,
                the_key_of_a_row_is_that_of_its_record,
                what_was_written_before_a_table_held_json_is_no_row,
                what_could_not_be_read_again_is_not_written,
                a_change_leaves_what_the_type_does_not_know,
                rows_without_their_keys_fields_are_found_whatever_indexes_there_are,
                no_runtime_is_needed,
                each_future_can_go_to_another_thread,
            }
            savepoints {
                a_transaction_goes_back_to_a_savepoint,
            }
            transactions {
                a_transaction_happens_at_once_or_not_at_all,
                what_a_search_has_found_holds_when_it_is_written,
                a_search_sees_what_its_transaction_has_written,
                a_transaction_reads_and_writes_bytes_as_others_do,
                a_transaction_can_be_ended_by_hand,
                a_transaction_knows_revisions_from_before,
            }
            types {
                rows_are_tidied_or_refused_however_they_are_written,
                older_rows_are_converted_when_read_and_upgraded_once,
            }
            watch {
                a_row_that_leaves_a_query_is_told_as_deleted,
                a_watcher_is_told_of_every_change_and_goes_on_where_it_was,
            }
        }
    };
    ($open:expr; $($topic:ident { $($name:ident,)* })*) => {
        $(mod $topic {
            $(#[tokio::test(flavor = "multi_thread")]
            async fn $name() {
                let (db, _stays) = $open.await;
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

/// Its topic is `order_line`.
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

/// Does something on a thread of its own, where no runtime is: in a task of tokio's who waits by himself may wait for ever.
pub(crate) fn without_runtime<R: Send>(work: impl FnOnce() -> R + Send) -> R {
    thread::scope(|scope| scope.spawn(work).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Wakes the thread that waits.
pub(crate) struct Waiting(Thread);

impl Wake for Waiting {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Waits for a future on this thread.
pub(crate) fn wait_for<F: Future>(work: F) -> F::Output {
    let waker = Waker::from(Arc::new(Waiting(thread::current())));
    let mut work = std::pin::pin!(work);
    loop {
        match work.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(done) => return done,
            Poll::Pending => thread::park(),
        }
    }
}
