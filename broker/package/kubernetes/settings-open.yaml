# Settings for weir.yaml without TLS and users: every pod that reaches the brokers may do everything.
# Each line is a property of the brokers: KAFKA_NUM_PARTITIONS is num.partitions.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weir
  labels: {app.kubernetes.io/name: weir}
data:
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CLIENTS:PLAINTEXT
  # Without it a topic that is made while a broker is away would get one replica.
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
