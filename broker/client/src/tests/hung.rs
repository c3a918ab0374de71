//! Broker 1 is paused, and broker 2 takes over.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kafka_protocol::messages::BrokerId;
use tokio::net::TcpListener;
use tokio::sync::watch;
use weir_settings::HostPort;

use super::fake_broker::{ResponseKind, metadata, serve};
use super::{LONG_TIMEOUT, TOPIC};
use crate::{Cluster, Effect, Options};

#[derive(Debug, Clone, Copy, PartialEq)]
enum PausedAfter {
    Start,
    Metadata,
    Request,
}

async fn assert_fails_over(bootstrap: &[usize], paused_after: PausedAfter) {
    let bind = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
    let listeners = [bind().await, bind().await];
    let ports = listeners.each_ref().map(|it| it.local_addr().unwrap().port());
    let (pause, paused) = watch::channel(paused_after == PausedAfter::Start);
    let is_fenced = Arc::new(AtomicBool::new(false));
    for (listener, id) in listeners.into_iter().zip(1..) {
        let (paused, is_fenced) = (paused.clone(), is_fenced.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (mut paused, is_fenced) = (paused.clone(), is_fenced.clone());
                let mut serving = Box::pin(serve(stream, move |_| {
                    let [mut response, mut other] = ports.map(|port| metadata(TOPIC, 1, port));
                    response.brokers.push(other.brokers.remove(0).with_node_id(BrokerId(2)));
                    if is_fenced.load(Ordering::Relaxed) {
                        response.brokers.remove(0);
                        response.topics[0].partitions[0].leader_id = BrokerId(2);
                    }
                    ResponseKind::Metadata(response)
                }));
                tokio::spawn(async move {
                    tokio::select! { biased; _ = paused.wait_for(|it| *it && id == 1) => {}, _ = &mut serving => {} }
                    pending::<()>().await
                });
            }
        });
    }
    let address = |id: &usize| HostPort {
        host: "127.0.0.1".to_owned(),
        port: ports[id - 1],
    };
    let options = Options {
        bootstrap: bootstrap.iter().map(address).collect(),
        timeout: 2 * LONG_TIMEOUT,
        client_id: "test".to_owned(),
        security: Default::default(),
        on_delay: None,
    };
    let cluster = Cluster::connect(options).await.unwrap();
    let ask_leader = async || {
        let (_, leader) = cluster.leaders(&[TOPIC]).await?.pop_first().unwrap();
        if paused_after == PausedAfter::Request {
            cluster.broker(leader).await?;
        }
        pause.send_replace(true);
        is_fenced.store(true, Ordering::Relaxed);
        let request = kafka_protocol::messages::MetadataRequest::default();
        cluster.broker(leader).await?.call(&request).await.map(|_| leader)
    };
    assert_eq!(cluster.retry(Effect::None, ask_leader).await.unwrap(), 2);
}

#[tokio::test]
async fn requests_fail_over_from_paused_broker_before_timeout() {
    let all = async {
        tokio::join!(
            assert_fails_over(&[1, 2], PausedAfter::Start),
            assert_fails_over(&[2], PausedAfter::Metadata),
            assert_fails_over(&[2], PausedAfter::Request),
            assert_fails_over(&[1], PausedAfter::Metadata),
        )
    };
    tokio::time::timeout(LONG_TIMEOUT, all).await.unwrap();
}
