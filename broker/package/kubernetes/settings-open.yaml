# Settings for weir.yaml without TLS or authentication: any pod that can reach the brokers has full access.
# Generated from the Helm chart by manifests.py. See docs/operating/kubernetes.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weir
  labels: {app.kubernetes.io/name: weir}
data:
  # Broker settings: KAFKA_NUM_PARTITIONS sets num.partitions.
  KAFKA_CONTROLLER_LISTENER_NAMES: "CONTROLLER"
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT"
