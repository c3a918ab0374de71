# Settings for weir.yaml without TLS or authentication: any pod that can reach the brokers has full access.
# Each entry is a broker setting: KAFKA_NUM_PARTITIONS sets num.partitions.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weir
  labels: {app.kubernetes.io/name: weir}
data:
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CLIENTS:PLAINTEXT
  # Otherwise, a topic created while a broker is down would get one replica.
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
