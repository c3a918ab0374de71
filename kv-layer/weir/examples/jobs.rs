//! A job queue. Run it embedded with `cargo run -p weir --example jobs`, or against a broker with
//! `… --example jobs localhost:9092`.
//!
//! A worker leases the earliest due job for a minute. Its result is written in the transaction that deletes the job. If
//! the lease expires, another worker can take the job.

use std::io::Write;

use serde::{Deserialize, Serialize};
use weir::{Collection, Weir};

const LEASE_SECS: u64 = 60;

#[derive(Collection, Serialize, Deserialize, Clone, Debug)]
#[collection("jobs", index(due))]
struct Job {
    #[key]
    id: u32,
    to: String,
    /// The time, in seconds, from which a worker may take the job.
    due: u64,
    #[serde(default)]
    tries: u32,
}

#[derive(Collection, Serialize, Deserialize, Clone, Debug)]
#[collection("letters")]
struct Letter {
    #[key]
    job: u32,
    text: String,
}

/// Leases the next due job. Concurrent callers get different jobs.
async fn take(db: &Weir, now: u64) -> weir::Result<Option<Job>> {
    db.transaction(async |tx| {
        let jobs = tx.collection::<Job>();
        let Some(next) = jobs.find(|j| j.due.lte(now)).order_by(|j| j.due).first().await? else {
            return Ok(None);
        };
        let taken = jobs.update(next.id, |job| {
            job.due = now + LEASE_SECS;
            job.tries += 1;
        });
        taken.await.map(Some)
    })
    .await
}

/// Atomically deletes the job and stores its letter. Returns false if another worker has taken the job over.
async fn finish(db: &Weir, job: &Job) -> weir::Result<bool> {
    let text = format!("Dear {}, this is try {}.", job.to, job.tries);
    db.transaction(async |tx| {
        let jobs = tx.collection::<Job>();
        if jobs.get(job.id).await?.is_none_or(|now| now.tries != job.tries) {
            return Ok(false);
        }
        jobs.delete(job.id).await?;
        let letter = Letter {
            job: job.id,
            text: text.clone(),
        };
        tx.collection::<Letter>().insert(&letter).await?;
        Ok(true)
    })
    .await
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let db = match std::env::args().nth(1) {
        Some(address) => Weir::connect(address).await?,
        None => Weir::memory()?,
    };
    run(&db, &mut std::io::stdout()).await
}

/// Prints the same output with an embedded or a remote database.
pub(crate) async fn run(db: &Weir, out: &mut impl Write) -> Result<(), Box<dyn std::error::Error>> {
    let jobs = db.collection::<Job>();
    for (id, to) in (1..).zip(["ana", "bo", "cy", "di", "eva", "finn"]) {
        let (to, due) = (to.to_owned(), u64::from(id));
        let job = Job { id, to, due, tries: 0 };
        jobs.insert(&job).await?;
    }

    // One worker takes a job and then stalls.
    let lost = take(db, 10).await?.ok_or("there are jobs")?;
    writeln!(out, "job {} is taken", lost.id)?;

    // Three other workers process the remaining jobs.
    let work = |now| async move {
        let mut done = 0;
        while let Some(job) = take(db, now).await? {
            done += u32::from(finish(db, &job).await?);
        }
        Ok::<_, weir::Error>(done)
    };
    let (one, two, three) = tokio::try_join!(work(10), work(10), work(10))?;
    writeln!(
        out,
        "{} are done, {} is left",
        one + two + three,
        jobs.all().count().await?
    )?;

    // After the lease expires, another worker completes the first job, and the stalled worker's result is rejected.
    writeln!(out, "{} is done later", work(10 + LEASE_SECS).await?)?;
    writeln!(out, "the first worker counts: {}", finish(db, &lost).await?)?;
    for letter in db.collection::<Letter>().all().await? {
        writeln!(out, "{}: {}", letter.job, letter.text)?;
    }
    Ok(())
}

#[tokio::test]
async fn each_job_is_done_once() {
    let mut out = Vec::new();
    run(&Weir::memory().unwrap(), &mut out).await.unwrap();
    let out = String::from_utf8(out).unwrap();
    assert!(
        out.starts_with("job 1 is taken\n5 are done, 1 is left\n1 is done later\nthe first worker counts: false\n")
    );
    assert!(
        out.contains("1: Dear ana, this is try 2.\n2: Dear bo, this is try 1.\n"),
        "{out}"
    );
    assert_eq!(out.lines().count(), 10);
}
