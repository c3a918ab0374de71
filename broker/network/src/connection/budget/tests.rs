use std::net::{IpAddr, Ipv4Addr};
use std::task::{Context, Poll, Waker};

use super::{Grant, MemoryCharge, Pool};

const IP_A: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
const IP_B: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));

fn cx() -> Context<'static> {
    Context::from_waker(Waker::noop())
}

#[test]
fn waiters_are_served_in_order() {
    let pool = Pool::new(100, 100);
    let (mut first, mut returned) = (MemoryCharge::new(&pool, IP_A), MemoryCharge::new(&pool, IP_A));
    let mut second = MemoryCharge::new(&pool, IP_A);
    let mut third = MemoryCharge::new(&pool, IP_A);
    assert!(first.try_take(60) && returned.try_take(30));
    let mut large = second.wait(Some(50)).unwrap();
    assert!(!third.try_take(5), "barged past a waiter");
    let mut small = third.wait(Some(5)).unwrap();
    assert_eq!(large.poll(&mut cx()), Poll::Pending);
    assert_eq!(small.poll(&mut cx()), Poll::Pending);
    drop(returned);
    assert_eq!(small.poll(&mut cx()), Poll::Pending);
    first.finalize(40, true);
    assert_eq!(large.poll(&mut cx()), Poll::Ready(Grant::Bytes(50)));
    assert_eq!(small.poll(&mut cx()), Poll::Ready(Grant::Bytes(5)));
    assert_eq!(pool.in_use(), 95);
}

#[test]
fn cancelled_waiter_does_not_block_others() {
    let pool = Pool::new(100, 100);
    let mut holder = MemoryCharge::new(&pool, IP_A);
    assert!(holder.try_take(60));
    let mut waiting = MemoryCharge::new(&pool, IP_A);
    let large = waiting.wait(Some(100)).unwrap();
    let mut small = waiting.wait(Some(40)).unwrap();
    assert_eq!(small.poll(&mut cx()), Poll::Pending);
    drop(large);
    let Poll::Ready(grant) = small.poll(&mut cx()) else {
        panic!("not granted")
    };
    waiting.add_grant(grant);
    // A grant that is dropped without being polled releases its bytes.
    let mut other = MemoryCharge::new(&pool, IP_A);
    let granted = other.wait(Some(1)).unwrap();
    drop(holder);
    assert_eq!(pool.in_use(), 41);
    drop(granted);
    assert_eq!(pool.in_use(), 40);
    drop(waiting);
    assert_eq!(pool.in_use(), 0);
}

#[test]
fn only_one_partial_frame_may_exceed_the_budget() {
    let pool = Pool::new(100, 100);
    let (mut first, mut second) = (MemoryCharge::new(&pool, IP_A), MemoryCharge::new(&pool, IP_A));
    assert!(first.try_take(50) && second.try_take(50));
    assert!(first.wait(Some(25)).is_none() && first.is_overdrawn());
    let mut wait_second = second.wait(Some(25)).unwrap();
    assert_eq!(wait_second.poll(&mut cx()), Poll::Pending);
    drop(first);
    assert_eq!(wait_second.poll(&mut cx()), Poll::Ready(Grant::Bytes(25)));
    second.add_grant(Grant::Bytes(25));
    drop(second);
    assert_eq!(pool.in_use(), 0);
}

#[test]
fn next_overdraft_waits_until_pool_is_within_limit() {
    let pool = Pool::new(100, 100);
    let mut whole = MemoryCharge::new(&pool, IP_A);
    assert!(whole.wait(None).is_none() && whole.is_overdrawn());
    whole.finalize(150, false);
    assert_eq!(pool.in_use(), 150);
    let mut next = MemoryCharge::new(&pool, IP_B).wait(None).unwrap();
    assert_eq!(next.poll(&mut cx()), Poll::Pending);
    drop(whole);
    assert_eq!(next.poll(&mut cx()), Poll::Ready(Grant::Overdraft));
    drop(next);
    assert_eq!(pool.in_use(), 0);
}

#[test]
fn address_at_its_limit_does_not_block_others() {
    let pool = Pool::new(100, 50);
    let (mut mine, mut more, mut yours) = (
        MemoryCharge::new(&pool, IP_A),
        MemoryCharge::new(&pool, IP_A),
        MemoryCharge::new(&pool, IP_B),
    );
    assert!(mine.try_take(40) && !more.try_take(20));
    let mut wait_more = more.wait(Some(20)).unwrap();
    assert!(yours.wait(Some(50)).is_none() && yours.bytes() == 50);
    assert_eq!(wait_more.poll(&mut cx()), Poll::Pending);
    drop(yours);
    // After dispatch, the charge no longer counts against the client's address.
    mine.finalize(40, false);
    assert_eq!(wait_more.poll(&mut cx()), Poll::Ready(Grant::Bytes(20)));
    more.add_grant(Grant::Bytes(20));
    drop((mine, more));
    assert_eq!(pool.in_use(), 0);
}

#[test]
fn grants_rotate_between_addresses() {
    let pool = Pool::new(100, 90);
    let mut charges: Vec<_> = vec![MemoryCharge::new(&pool, IP_A)];
    let mut yours = MemoryCharge::new(&pool, IP_B);
    let mut holder = MemoryCharge::new(&pool, IP_B);
    assert!(holder.try_take(60) && charges[0].try_take(40));
    // IP_A gets the overdraft first, so IP_B must get it next.
    assert!(charges[0].wait(Some(1)).is_none() && charges[0].is_overdrawn());
    let mut mine: Vec<_> = (0..3)
        .map(|_| MemoryCharge::new(&pool, IP_A).wait(None).unwrap())
        .collect();
    let mut your = yours.wait(None).unwrap();
    drop(charges);
    assert_eq!(mine[0].poll(&mut cx()), Poll::Pending);
    assert_eq!(your.poll(&mut cx()), Poll::Ready(Grant::Overdraft));
    yours.add_grant(Grant::Overdraft);
    drop(yours);
    assert_eq!(mine[0].poll(&mut cx()), Poll::Ready(Grant::Overdraft));
    assert_eq!(mine[1].poll(&mut cx()), Poll::Pending);
    drop((mine, holder));
    assert_eq!(pool.in_use(), 0);
    assert!(pool.state.lock().last_grant.is_empty());
}

#[test]
fn every_reservation_path_sets_low_memory_flag() {
    let pool = Pool::new(100, 100);
    let ways: [fn(&mut MemoryCharge); 3] = [
        |charge| assert!(charge.try_take(80)),
        |charge| assert!(charge.wait(Some(80)).is_none()),
        |charge| charge.finalize(80, false),
    ];
    for take in ways {
        let mut charge = MemoryCharge::new(&pool, IP_A);
        take(&mut charge);
        assert!(pool.is_low());
        drop(charge);
        assert!(!pool.is_low());
    }
}

#[test]
fn produce_shards_total_an_eighth_of_the_budget() {
    for (total, is_sharded) in [(1 << 20, false), (64 << 20, true)] {
        let budget = super::Budget::new(total);
        let shards = budget.produce.iter().count();
        assert_eq!(shards > 1, is_sharded);
        let mut charges: Vec<_> = budget
            .produce
            .iter()
            .map(|pool| MemoryCharge::new(pool, IP_A))
            .collect();
        for charge in &mut charges {
            assert!(charge.try_take(total / 8 / shards) && !charge.try_take(1));
        }
        assert_eq!(budget.in_use(), total / 8 / shards * shards);
    }
}
