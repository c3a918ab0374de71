use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

fn ledger() -> Ledger {
    Ledger::new(Windows::default(), Windows::default())
}

fn account(ledger: &Ledger, kind: Kind, limit: f64, client_id: &str, is_default: bool) -> Account {
    ledger.account(&Allowance {
        kind,
        limit,
        user: None,
        client_id: Some(client_id),
        address: None,
        is_default,
    })
}

fn verdict(is_granted: bool, pause_ms: u64) -> Verdict {
    Verdict { is_granted, pause_ms }
}

#[test]
fn most_specific_quota_wins() {
    use Name::{Absent, Default, Is};
    let strongest_first = [
        (Is("u"), Is("c")),
        (Is("u"), Default),
        (Is("u"), Absent),
        (Default, Is("c")),
        (Default, Default),
        (Default, Absent),
        (Absent, Is("c")),
        (Absent, Default),
    ];
    for set in 0..1u32 << strongest_first.len() {
        let mut rules = Rules::default();
        rules.set(Entity::Client(Is("other"), Is("c")), Kind::Produce, 99.0);
        rules.set(Entity::Client(Is("u"), Is("c")), Kind::Consume, 99.0);
        for (rank, (user, client_id)) in (0..).zip(strongest_first).filter(|(rank, _)| set >> rank & 1 == 1) {
            rules.set(Entity::Client(user, client_id), Kind::Produce, f64::from(rank + 1u32));
        }
        let found = rules.of_client(Kind::Produce, "u", "c");
        let rank = set.trailing_zeros();
        let expected = strongest_first.get(rank as usize);
        assert_eq!(
            found.map(|it| (it.limit, it.user.is_some(), it.client_id.is_some())),
            expected.map(|(user, id)| (f64::from(rank + 1), *user != Absent, *id != Absent)),
        );
    }
}

#[test]
fn ip_quota_falls_back_to_default() {
    let mut rules = Rules::default();
    let mapped = Entity::new([(IP, Some("::ffff:10.0.0.1"))]).unwrap();
    rules.set(mapped, Kind::Connection, 1.0);
    let limit = |rules: &Rules, last: u8| rules.of_address([10, 0, 0, last].into()).map(|it| it.limit);
    assert_eq!((limit(&rules, 1), limit(&rules, 2)), (Some(1.0), None));
    rules.set(Entity::Address(None), Kind::Connection, 2.0);
    assert_eq!((limit(&rules, 1), limit(&rules, 2)), (Some(1.0), Some(2.0)));
}

#[test]
fn throttles_usage_beyond_ten_second_burst() {
    let ledger = ledger();
    let account = account(&ledger, Kind::Produce, 500.0, "c", false);
    assert_eq!(ledger.charge(account, 5000.0, 0), 0);
    assert_eq!(ledger.charge(account, 1000.0, 0), 2000);
    assert_eq!(ledger.charge(account, 0.0, 500), 1500);
    assert_eq!(ledger.charge(account, 0.0, 10_999), 1001);
    assert_eq!(ledger.charge(account, 0.0, 11_000), 0);
}

#[test]
fn request_quota_throttle_is_capped_at_one_window() {
    let ledger = ledger();
    assert_eq!(
        ledger.charge(account(&ledger, Kind::Request, 1.0, "c", false), 500.0, 0),
        1000
    );
}

#[test]
fn rejected_usage_is_not_charged_and_oversized_request_passes_when_idle() {
    let ledger = ledger();
    let account = account(&ledger, Kind::Consume, 100.0, "c", false);
    assert_eq!(ledger.try_charge(account, 600.0, 0), verdict(true, 0));
    assert_eq!(ledger.try_charge(account, 600.0, 0), verdict(false, 2000));
    assert_eq!(ledger.try_charge(account, 400.0, 0), verdict(true, 0));
    assert_eq!(ledger.try_charge(account, 5000.0, 1000), verdict(false, 10_000));
    assert_eq!(ledger.try_charge(account, 5000.0, 11_000), verdict(true, 40_000));
}

/// The example of KIP-599: 5 a second over 100 windows, and 560 at once.
#[test]
fn mutation_bucket_goes_negative_then_refills() {
    let ledger = Ledger::new(
        Windows::default(),
        Windows {
            count: 100,
            millis: 1000,
        },
    );
    let account = account(&ledger, Kind::Mutation, 5.0, "c", false);
    assert_eq!(ledger.try_charge(account, 560.0, 0), verdict(true, 0));
    assert_eq!(ledger.try_charge(account, 1.0, 0), verdict(false, 12_000));
    assert_eq!(ledger.try_charge(account, 1.0, 11_000), verdict(false, 1000));
    assert_eq!(ledger.try_charge(account, 1.0, 12_000), verdict(true, 0));
    assert_eq!(ledger.charge(account, 9.0, 12_000), 2000);
}

#[test]
fn client_id_flood_is_bounded_and_still_throttled() {
    let ledger = ledger();
    let charge = |id: &str, is_default, now_ms| {
        ledger.charge(account(&ledger, Kind::Produce, 1.0, id, is_default), 10.0, now_ms)
    };
    let paused = (0..2 * MAX_ACCOUNTS).filter(|id| charge(&id.to_string(), true, 0) > 0);
    assert!(paused.count() > MAX_ACCOUNTS - 100);
    assert_eq!(ledger.accounts(), MAX_ACCOUNTS);
    assert_eq!(charge("named", false, 0), 0);
    assert!((0..1000).all(|id| charge(&format!("later {id}"), true, 11_000) == 0));
    assert_eq!(ledger.accounts(), 1000);
}

#[test]
fn client_id_flood_does_not_throttle_other_users() {
    let ledger = ledger();
    let charge = |user, id: &str| {
        let allowance = Allowance {
            kind: Kind::Produce,
            limit: 1.0,
            user: Some(user),
            client_id: Some(id),
            address: None,
            is_default: true,
        };
        ledger.charge(ledger.account(&allowance), 10.0, 0)
    };
    let paused = (0..2 * MAX_ACCOUNTS).filter(|id| charge("mallory", &id.to_string()) > 0);
    assert!(paused.count() > MAX_ACCOUNTS - 100);
    assert_eq!(charge("alice", "new"), 0);
    assert!(ledger.accounts() <= MAX_ACCOUNTS + 2);
}

proptest! {
    /// In the long run, a client that honours its throttle times gets about its quota, whatever its request sizes.
    #[test]
    fn throttled_client_converges_to_its_quota(sizes in vec(100..1000u32, 1..20), asks in any::<bool>()) {
        const SECONDS: u64 = 600;
        let ledger = ledger();
        let account = account(&ledger, Kind::Consume, 1000.0, "c", false);
        let (mut now_ms, mut got) = (0, 0.0);
        for size in sizes.iter().cycle().map(|size| f64::from(*size)) {
            let result = match asks {
                true => ledger.try_charge(account, size, now_ms),
                false => verdict(true, ledger.charge(account, size, now_ms)),
            };
            got += if result.is_granted { size } else { 0.0 };
            now_ms += result.pause_ms + 1;
            if now_ms > SECONDS * 1000 {
                break;
            }
        }
        let rate = got / SECONDS as f64;
        prop_assert!((800.0..1150.0).contains(&rate), "{}", rate);
    }
}
