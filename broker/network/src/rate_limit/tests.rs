use super::*;

/// Rates that the configuration accepts, including nonsensical ones.
const RATES: [f64; 14] = [
    f64::MAX,
    f64::INFINITY,
    1e300,
    1e9,
    4_096.0,
    1.0,
    1e-9,
    1e-18,
    3e-19,
    f64::MIN_POSITIVE,
    0.0,
    -1.0,
    f64::NEG_INFINITY,
    f64::NAN,
];

#[test]
fn extreme_rates_give_bounded_waits_and_nonzero_steps() {
    let start = Instant::now();
    for rate in RATES {
        assert!((1..=4 << 20).contains(&RateLimiter::step(rate)), "{rate}");
        let mut limiter = RateLimiter::new(start);
        assert_eq!(limiter.wait(start, rate), None, "{rate}: nothing is owed yet");
        for bytes in [1, 4 << 20, u64::MAX] {
            limiter.add(bytes);
            for later in [0, 1, 10_000] {
                let wait = limiter.wait(start + Duration::from_millis(later), rate);
                assert!(
                    wait.is_none_or(|wait| !wait.is_zero() && wait <= LOOK),
                    "{rate}: {wait:?}"
                );
            }
        }
    }
}

#[test]
fn limits_throughput_to_the_rate() {
    let start = Instant::now();
    let mut limiter = RateLimiter::new(start);
    let mut now = start;
    let mut bytes = 0;
    while now < start + Duration::from_secs(60) {
        match limiter.wait(now, 1_000.0) {
            Some(wait) => now += wait,
            None => {
                bytes += RateLimiter::step(1_000.0);
                limiter.add(RateLimiter::step(1_000.0));
            }
        }
    }
    assert!((60_000..=60_200).contains(&bytes), "{bytes} in a minute");
    // A new rate also applies to existing debt.
    limiter.add(1 << 40);
    assert_eq!(limiter.wait(now, 1.0), Some(LOOK));
    assert_eq!(limiter.wait(now, 0.0), Some(LOOK));
    let soon = limiter.wait(now, f64::MAX);
    assert!(soon.is_some_and(|wait| wait < Duration::from_millis(1)));
    assert_eq!(limiter.wait(now + Duration::from_millis(1), f64::MAX), None);
    // Unused capacity does not accumulate.
    let later = now + Duration::from_secs(3_600);
    assert_eq!(limiter.wait(later, 1_000.0), None);
    limiter.add(500);
    assert_eq!(limiter.wait(later, 1_000.0), Some(Duration::from_millis(500)));
}
