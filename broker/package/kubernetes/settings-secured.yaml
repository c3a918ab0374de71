# Settings for weir.yaml with TLS (also between nodes), authentication and ACLs. docs/operating/kubernetes.md lists the contents
# of the Secret. Each entry is a broker setting: KAFKA_NUM_PARTITIONS sets num.partitions.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weir
  labels: {app.kubernetes.io/name: weir}
data:
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CLIENTS:SASL_SSL
  KAFKA_SECURITY_INTER_BROKER_PROTOCOL: SSL
  KAFKA_SSL_KEYSTORE_TYPE: PEM
  KAFKA_SSL_KEYSTORE_LOCATION: /run/secrets/weir/broker.pem
  KAFKA_SSL_TRUSTSTORE_TYPE: PEM
  KAFKA_SSL_TRUSTSTORE_LOCATION: /run/secrets/weir/ca.pem
  KAFKA_SASL_ENABLED_MECHANISMS: SCRAM-SHA-512
  KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  KAFKA_WEIR_ADMIN_USER: admin
  KAFKA_WEIR_ADMIN_PASSWORD_FILE: /run/secrets/weir/admin.password
  # Otherwise, a topic created while a broker is down would get one replica.
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  # Not a broker setting: the credentials of tools run inside a pod, including the preStop hook.
  WEIR_COMMAND_CONFIG: /run/secrets/weir/admin.properties
