# Settings for weir.yaml with TLS, also between the nodes, with users and with access rules. docs/operating/kubernetes.md says what the
# Secret has to hold. Each line is a property of the brokers: KAFKA_NUM_PARTITIONS is num.partitions.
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
  # Without it a topic that is made while a broker is away would get one replica.
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  # No property: how the tools in a pod log in, the hook before a stop among them.
  WEIR_COMMAND_CONFIG: /run/secrets/weir/admin.properties
