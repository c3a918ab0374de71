# Settings for weir.yaml with TLS (also between nodes), authentication and ACLs.
# Generated from the Helm chart by manifests.py. See docs/operating/kubernetes.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weir
  labels: {app.kubernetes.io/name: weir}
data:
  # The credentials of tools run inside a pod, including the preStop hook.
  WEIR_COMMAND_CONFIG: /run/secrets/weir/admin.properties
  # Broker settings: KAFKA_NUM_PARTITIONS sets num.partitions.
  KAFKA_AUTHORIZER_CLASS_NAME: "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
  KAFKA_CONTROLLER_LISTENER_NAMES: "CONTROLLER"
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "CLIENTS:SASL_SSL,CONTROLLER:SASL_SSL"
  KAFKA_SASL_ENABLED_MECHANISMS: "SCRAM-SHA-512"
  KAFKA_SECURITY_INTER_BROKER_PROTOCOL: "SSL"
  KAFKA_SSL_KEYSTORE_LOCATION: "/run/secrets/weir/broker.pem"
  KAFKA_SSL_KEYSTORE_TYPE: "PEM"
  KAFKA_SSL_TRUSTSTORE_LOCATION: "/run/secrets/weir/ca.pem"
  KAFKA_SSL_TRUSTSTORE_TYPE: "PEM"
  KAFKA_WEIR_ADMIN_PASSWORD_FILE: "/run/secrets/weir/admin.password"
  KAFKA_WEIR_ADMIN_USER: "admin"
