//! Admin clients on the controller listener.

use std::fs;
use std::io::{Read, Write};

use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use super::wire::Conn;
use super::{TestCa, USERS};
use crate::nodes::quorum::Nodes;

fn controllers() -> DescribeClusterRequest {
    DescribeClusterRequest::default().with_endpoint_type(2)
}

/// Returns the metadata quorum's voters and observers.
fn quorum(wire: &mut Conn) -> (Vec<ReplicaState>, Vec<ReplicaState>) {
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let partition = wire.call(2, &request).unwrap().topics.remove(0).partitions.remove(0);
    (partition.current_voters, partition.observers)
}

#[test]
fn voters_are_added_and_removed_on_the_controller_listener() {
    let mut nodes = Nodes::new();
    let list = nodes.bootstrap_servers(&[1]);
    nodes.add(1, "controller", &[&list]);
    nodes.add(2, "controller", &[&list]);
    nodes.add(3, "broker", &[&list]);
    nodes.await_ready();
    let mut wire = Conn::plain(&nodes.controller_address(2));
    let described = wire.call(1, &controllers()).unwrap();
    let listed = described.brokers.iter().map(|it| format!("{}:{}", it.host, it.port));
    assert_eq!(Vec::from_iter(listed), [1, 2].map(|id| nodes.controller_address(id)));
    assert_eq!(described.controller_id, 1);
    let of_brokers = wire.call(1, &DescribeClusterRequest::default()).unwrap();
    assert_eq!(of_brokers.error_code, MismatchedEndpointType.code());

    let (voters, observers) = quorum(&mut wire);
    let [first, second, broker] = [&voters[0], &observers[0], &observers[1]].map(|it| it.replica_directory_id);
    let file = fs::read_to_string(nodes.data_dir(2).join("meta.properties")).unwrap();
    assert!(
        file.contains(&format!("directory.id={}", node::topic_id::encode(second))),
        "{file}"
    );
    // Retry, because a change that must wait for a node or another change fails with REQUEST_TIMED_OUT.
    let settled = |ask: &mut dyn FnMut() -> i16| {
        let is_passing = |code: &i16| [RequestTimedOut.code(), NotLeaderOrFollower.code()].contains(code);
        ResponseError::try_from_code(nodes.wait_for("the change", || Some(ask()).filter(|code| !is_passing(code))))
    };
    let addition = |id, directory| {
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_timeout_ms(30_000);
        request.with_voter_id(id).with_voter_directory_id(directory)
    };
    let removal = |id, directory| {
        let request = RemoveRaftVoterRequest::default().with_cluster_id(None);
        request.with_voter_id(id).with_voter_directory_id(directory)
    };
    let foreign = addition(2, second).with_cluster_id(Some(StrBytes::from_static_str("other")));
    assert_eq!(
        wire.call(0, &addition(2, first)).unwrap().error_code,
        RequestTimedOut.code()
    );
    for (request, expected) in [
        (foreign, Some(InconsistentClusterId)),
        (addition(3, broker), Some(InvalidRequest)),
        (addition(2, second), None),
        (addition(2, second), Some(DuplicateVoter)),
    ] {
        assert_eq!(settled(&mut || wire.call(0, &request).unwrap().error_code), expected);
    }
    assert_eq!(quorum(&mut wire).0.len(), 2);
    for (request, expected) in [
        (removal(1, second), Some(VoterNotFound)),
        (removal(1, first), None),
        (removal(2, second), Some(VoterNotFound)),
    ] {
        assert_eq!(settled(&mut || wire.call(0, &request).unwrap().error_code), expected);
    }
    assert!(!wire.is_served(), "Metadata is for brokers");

    // The change outlasts a restart, although the list names only the removed node.
    (1..=3).for_each(|id| nodes.kill(id));
    (2..=3).for_each(|id| nodes.start(id));
    nodes.await_ready();
    nodes.await_voters(3, &[2]);
    nodes.retry(3, &["topic", "create", "t"]);
}

#[test]
fn controller_listener_enforces_authentication_and_acls() {
    let (mut nodes, authority) = (Nodes::new(), TestCa::new("ours"));
    let hosts = [1, 2].map(|id| nodes.controller_address(id).replace(":9493", ""));
    let (trusted, keys) = (nodes.folder.path().join("ca.pem"), nodes.folder.path().join("node.pem"));
    let names = [&hosts[..], &["localhost".to_owned()]].concat();
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::new(names)
        .unwrap()
        .signed_by(&key, &authority.0);
    fs::write(&keys, key.serialize_pem() + &certificate.unwrap().pem()).unwrap();
    fs::write(&trusted, authority.0.pem()).unwrap();
    let common = format!(
        "{}
         ssl.keystore.type=PEM
         ssl.keystore.location={}
         ssl.truststore.type=PEM
         ssl.truststore.location={}
         sasl.enabled.mechanisms=PLAIN
         listener.name.clients.plain.sasl.jaas.config={USERS}
         listener.name.controller.plain.sasl.jaas.config={USERS}
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
         super.users=User:alice;User:ANONYMOUS",
        nodes.voters(&[1, 2]),
        keys.display(),
        trusted.display(),
    );
    for (id, protocol) in [(1, "SASL_SSL"), (2, "SSL")] {
        let map = format!("listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:{protocol}");
        nodes.add(id, "broker,controller", &[&common, &map]);
    }
    nodes.await_ready();
    let connect = |id| Conn::encrypted(&nodes.controller_address(id), &authority.0.pem(), None);
    assert!(connect(1).call(1, &controllers()).is_err(), "it needs a login");
    assert!(connect(2).call(1, &controllers()).is_err(), "it would be anonymous");
    for id in [1, 2] {
        assert!(
            Conn::plain(&nodes.controller_address(id))
                .call(1, &controllers())
                .is_err()
        );
    }
    for (user, code) in [("alice", 0), ("bob", ClusterAuthorizationFailed.code())] {
        let mut wire = connect(1);
        assert_eq!(wire.log_in(user, &format!("{user}-secret")).error_code, 0);
        assert_eq!(wire.call(1, &controllers()).unwrap().error_code, code);
        let described = wire.call(2, &DescribeQuorumRequest::default()).unwrap();
        assert_eq!(described.error_code, code);
    }

    // The controller listener does not serve HTTP, even to a super user.
    let mut wire = connect(1);
    let request = "GET /cluster HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic YWxpY2U6YWxpY2Utc2VjcmV0\r\nConnection: close\r\n\r\n";
    wire.write_all(request.as_bytes()).unwrap();
    let mut response = Vec::new();
    // The connection may end without a TLS alert.
    let _ = wire.read_to_end(&mut response);
    assert!(!String::from_utf8_lossy(&response).contains("voters"));
}
