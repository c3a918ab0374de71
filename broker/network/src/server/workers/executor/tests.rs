use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;
use std::time::Duration;

use crate::server::Workers;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A connection to a task that echoes what it receives.
fn echo_on(workers: &Workers) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    let (served, _) = listener.accept().unwrap();
    served.set_nonblocking(true).unwrap();
    workers.spawn(async move {
        let (mut reader, mut writer) = tokio::net::TcpStream::from_std(served).unwrap().into_split();
        _ = tokio::io::copy(&mut reader, &mut writer).await;
    });
    client
}

fn ping(client: &mut TcpStream) {
    let mut echoed = [0; 4];
    client.write_all(b"ping").unwrap();
    client.read_exact(&mut echoed).unwrap();
    assert_eq!(&echoed, b"ping");
}

/// Blocks a thread of the worker until the sender is dropped. After that the task uses a timer, and reports.
fn block(workers: &Workers) -> (mpsc::Sender<()>, mpsc::Receiver<()>) {
    let ((release, released), (report, reports)) = (mpsc::channel::<()>(), mpsc::channel());
    workers.spawn(async move {
        Workers::spawn_here(async move {
            report.send(()).unwrap();
            _ = released.recv();
            tokio::time::sleep(Duration::from_millis(1)).await;
            assert!(Workers::is_this_thread());
            report.send(()).unwrap();
        });
    });
    reports.recv_timeout(TIMEOUT).unwrap();
    (release, reports)
}

#[test]
fn connections_are_served_while_threads_of_their_worker_are_blocked() {
    let workers = Workers::start_replaceable(1).unwrap();
    let mut client = echo_on(&workers);
    let mut blocked = Vec::new();
    for _ in 0..3 {
        blocked.push(block(&workers));
        ping(&mut client);
    }
    for (release, reports) in blocked {
        drop(release);
        reports.recv_timeout(TIMEOUT).expect("the blocked task continues");
        ping(&mut client);
    }
}

#[test]
fn neither_a_panic_nor_a_busy_task_stops_the_others() {
    let workers = Workers::start_replaceable(1).unwrap();
    workers.spawn(async { std::panic::resume_unwind(Box::new(())) });
    workers.spawn(async {
        loop {
            tokio::task::yield_now().await;
        }
    });
    ping(&mut echo_on(&workers));
}

#[test]
fn shutdown_closes_connections_without_waiting_for_blocked_threads() {
    let workers = Workers::start_replaceable(1).unwrap();
    let mut client = echo_on(&workers);
    ping(&mut client);
    let _blocked = block(&workers);
    workers.end();
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
}
