//! Queries that use secondary indexes.

use std::thread;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use weir::{Collection, Weir};

use super::{block_on, without_runtime};

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[collection("parcels", index(address.city, grams))]
struct Parcel {
    #[key]
    number: u32,
    grams: u32,
    #[index]
    labels: Vec<String>,
    address: Address,
}

#[derive(Collection, Serialize, Deserialize, Clone, Debug, PartialEq)]
struct Address {
    city: String,
}

fn parcel(number: u32) -> Parcel {
    let cities = ["Oslo", "Rome", "Bern"];
    Parcel {
        number,
        grams: number % 1_000,
        labels: if number.is_multiple_of(500) {
            vec!["glass".into(), "up".into()]
        } else {
            Vec::new()
        },
        address: Address {
            city: cities[number as usize % 3].into(),
        },
    }
}

pub(crate) async fn lists_drops_and_alters_indexes(db: Weir) {
    let parcels = db.collection::<Parcel>();
    parcels.put(&parcel(1)).await.unwrap();
    let mut indexes = parcels.indexes().await.unwrap();
    indexes.sort_unstable();
    assert_eq!(indexes, ["address.city+grams", "labels"]);
    assert_eq!(parcels.drop_index("labels").await, Ok(true));
    assert_eq!(parcels.drop_index("labels").await, Ok(false));
    assert_eq!(parcels.indexes().await.unwrap(), ["address.city+grams"]);
    let explained = parcels.find(|p| p.labels.contains("up")).explain().await.unwrap();
    assert!(explained.contains("no index"), "{explained}");
    // A row type creates its indexes only once, so the dropped one does not return.
    assert_eq!(
        db.collection::<Parcel>().indexes().await.unwrap(),
        ["address.city+grams"]
    );
    let lightest = parcels
        .find(|p| p.address.city.eq("Rome"))
        .order_by(|p| p.grams)
        .limit(2);
    let explained = lightest.explain().await.unwrap();
    assert!(
        explained.ends_with("looks up address.city, and reads the first rows by grams"),
        "{explained}"
    );
    db.alter("parcels", &[("write.caching", "true"), ("kv.indexes", "grams")])
        .await
        .unwrap();
    assert_eq!(parcels.indexes().await.unwrap(), ["grams"]);
    for (topic, settings, said) in [
        ("parcels", ("cleanup.policy", "delete"), "cleanup.policy"),
        ("parcels", ("no.such.setting", "1"), "no.such.setting"),
        ("none", ("write.caching", "true"), "none"),
    ] {
        let refused = db.alter(topic, &[settings]).await.unwrap_err().to_string();
        assert!(refused.contains(said), "{refused}");
    }
}

pub(crate) async fn index_lookup_matches_full_scan(db: Weir) {
    let parcels = db.collection::<Parcel>();
    let rows: Vec<_> = (0..120_000).map(parcel).collect();
    parcels.put_many(&rows[..60_000]).await.unwrap();
    let light = parcels
        .find(|p| p.address.city.eq("Oslo") & p.grams.lt(3))
        .order_by(|p| p.number);
    let expected = |rows: &[Parcel]| -> Vec<Parcel> {
        let is_light = |row: &&Parcel| row.address.city == "Oslo" && row.grams < 3;
        rows.iter().filter(is_light).cloned().collect()
    };
    assert_eq!(light.clone().await.unwrap(), expected(&rows[..60_000]));
    // The index reflects later inserts, updates and deletes.
    parcels.put_many(&rows[60_000..]).await.unwrap();
    assert_eq!(light.clone().await.unwrap(), expected(&rows));
    assert_eq!(parcels.find(|p| p.labels.contains("glass")).count().await, Ok(240));
    parcels.update(0, |p| p.grams = 5).await.unwrap();
    parcels.delete(1_002).await.unwrap();
    let left = light.clone().await.unwrap();
    assert_eq!(left.len(), expected(&rows).len() - 2);
    assert_eq!(
        light.explain().await.unwrap(),
        "parcels  where address.city = 'Oslo' and grams < 3  order by number\n\
         index address.city+grams: looks up address.city and grams, and sorts the results"
    );
    let changed = parcels
        .update_where(|p| p.address.city.eq("Rome") & p.grams.eq(7), |p| p.grams = 8)
        .await;
    assert_eq!(changed, Ok(40));
}

pub(crate) async fn index_scan_finds_concurrently_updated_rows(db: Weir) {
    without_runtime(|| move_rows(&db));
}

fn move_rows(db: &Weir) {
    let parcels = db.collection::<Parcel>();
    let rows: Vec<_> = (0..300)
        .map(|n| Parcel {
            grams: 1,
            ..parcel(n * 3)
        })
        .collect();
    block_on(parcels.put_many(&rows)).unwrap();
    let light = || parcels.find(|p| p.address.city.eq("Oslo") & p.grams.one_of([1, 3]));
    assert_eq!(block_on(light().count()), Ok(300));
    let done = std::sync::atomic::AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let turns = (0..).take_while(|_| !done.load(std::sync::atomic::Ordering::Relaxed));
            for turn in turns {
                let moved = rows.iter().skip(turn % 50).step_by(50);
                let moved: Vec<_> = moved
                    .map(|row| Parcel {
                        grams: 3 - 2 * (turn as u32 / 50 % 2),
                        ..row.clone()
                    })
                    .collect();
                block_on(parcels.put_many(&moved)).unwrap();
            }
        });
        let begun = Instant::now();
        let counts = (0..300).map(|_| block_on(light().count()));
        let wrong = counts
            .take_while(|_| begun.elapsed() < Duration::from_secs(5))
            .find(|count| *count != Ok(300));
        done.store(true, std::sync::atomic::Ordering::Relaxed);
        assert_eq!(wrong, None);
    });
}
