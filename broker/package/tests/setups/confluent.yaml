# The images cp-kafka and cp-server, as cp-all-in-one and Confluent's security examples configure them.

x-kraft: &kraft
  CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qk
  KAFKA_BROKER_ID: 1
  KAFKA_NODE_ID: 1
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
  KAFKA_LISTENERS: PLAINTEXT://broker:29092,CONTROLLER://broker:29093,PLAINTEXT_HOST://0.0.0.0:9092
  KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
  KAFKA_JMX_PORT: 9101
  KAFKA_JMX_HOSTNAME: localhost
x-acls: &acls
  KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND: "false"
x-ssl: &ssl
  KAFKA_SSL_KEYSTORE_FILENAME: kafka.broker.keystore.jks
  KAFKA_SSL_KEYSTORE_CREDENTIALS: broker_creds
  KAFKA_SSL_KEY_CREDENTIALS: broker_creds
  KAFKA_SSL_TRUSTSTORE_FILENAME: kafka.broker.truststore.jks
  KAFKA_SSL_TRUSTSTORE_CREDENTIALS: broker_creds
x-secrets: &secrets
  /etc/kafka/secrets/kafka.broker.keystore.jks: "@broker.jks"
  /etc/kafka/secrets/kafka.broker.truststore.jks: "@trust.jks"
  /etc/kafka/secrets/broker_creds: "store-secret\n"
x-both: &both [{at: "localhost:9092"}, {at: "broker:29092"}]

all-in-one-kraft:
  nodes: [{host: broker, env: {<<: *kraft, KAFKA_LOG_DIRS: /tmp/kraft-combined-logs}}]
  listeners: *both
  data: /tmp/kraft-combined-logs

all-in-one-server:
  kafka: false
  nodes:
    - host: broker
      volumes: [/var/lib/kafka/data]
      env:
        <<: *kraft
        KAFKA_METRIC_REPORTERS: io.confluent.metrics.reporter.ConfluentMetricsReporter
        KAFKA_CONFLUENT_LICENSE_TOPIC_REPLICATION_FACTOR: 1
        KAFKA_CONFLUENT_BALANCER_TOPIC_REPLICATION_FACTOR: 1
        KAFKA_CONFLUENT_SCHEMA_REGISTRY_URL: http://schema-registry:8081
        KAFKA_LOG4J_LOGGERS: kafka.controller=INFO,state.change.logger=INFO
        KAFKA_OPTS: -javaagent:/usr/share/jmx/agent.jar=1234:/usr/share/jmx/broker.yml
        CONFLUENT_METRICS_REPORTER_BOOTSTRAP_SERVERS: broker:29092
        CONFLUENT_METRICS_ENABLE: "true"
        CONFLUENT_SUPPORT_CUSTOMER_ID: anonymous
  listeners: *both
  data: /var/lib/kafka/data
  log: "KAFKA_OPTS: ignoring -javaagent"

zookeeper-single:
  kafka: false
  nodes:
    - host: broker
      env:
        KAFKA_BROKER_ID: 1
        KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
        KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092
        KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
        KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
  listeners: *both
  settings: {auto.create.topics.enable: "false"}

sasl-continued-lines-acls:
  nodes:
    - host: broker
      env:
        <<: [*acls, *kraft]
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CLIENT_HOST:SASL_PLAINTEXT
        KAFKA_LISTENERS: INTERNAL://:29092,CONTROLLER://:29093,CLIENT_HOST://:9092
        KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker:29092,CLIENT_HOST://localhost:9092
        KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
        KAFKA_SUPER_USERS: User:admin;User:broker
        KAFKA_SASL_ENABLED_MECHANISMS: PLAIN
        KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
        KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
        KAFKA_LISTENER_NAME_INTERNAL_PLAIN_SASL_JAAS_CONFIG: &internal |
          org.apache.kafka.common.security.plain.PlainLoginModule required \
          username="broker" \
          password="broker-secret" \
          user_broker="broker-secret";
        KAFKA_LISTENER_NAME_CONTROLLER_PLAIN_SASL_JAAS_CONFIG: *internal
        KAFKA_LISTENER_NAME_CLIENT__HOST_PLAIN_SASL_JAAS_CONFIG: >
          org.apache.kafka.common.security.plain.PlainLoginModule required \
          user_admin="admin-secret" \
          user_alice="alice-secret";
  listeners:
    - at: localhost:9092
      protocol: SASL_PLAINTEXT
      admits: [PLAIN admin admin-secret]
      refuses: [PLAIN broker broker-secret]
      denies: {PLAIN alice alice-secret: "User:alice"}
    - {at: "broker:29092", protocol: SASL_PLAINTEXT, admits: [PLAIN broker broker-secret], refuses: [PLAIN alice alice-secret]}

mutual-tls-mapped-principals:
  nodes:
    - host: broker
      files: *secrets
      env:
        <<: [*acls, *ssl, *kraft]
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:SSL,SSL:SSL
        KAFKA_LISTENERS: SSL://:9093,CONTROLLER://:29093
        KAFKA_ADVERTISED_LISTENERS: SSL://localhost:9093
        KAFKA_INTER_BROKER_LISTENER_NAME: SSL
        KAFKA_SSL_CLIENT_AUTH: required
        KAFKA_SSL_PRINCIPAL_MAPPING_RULES: RULE:^CN=([^,]*).*$/$1/L,DEFAULT
        KAFKA_SUPER_USERS: User:admin;User:my-cluster-kafka
  listeners:
    - at: localhost:9093
      protocol: SSL
      admits: [certificate admin]
      refuses: [anonymous, certificate stranger]
      denies: {certificate app: "User:app"}

sasl-ssl-jaas-file:
  nodes:
    - host: broker
      env:
        <<: [*ssl, *kraft]
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL
        KAFKA_LISTENERS: SASL_SSL://:9093,CONTROLLER://:29093
        KAFKA_ADVERTISED_LISTENERS: SASL_SSL://localhost:9093
        KAFKA_INTER_BROKER_LISTENER_NAME: SASL_SSL
        # Without a listener's prefix it does not apply to SASL_SSL.
        KAFKA_SSL_CLIENT_AUTH: required
        KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM: " "
        KAFKA_SASL_ENABLED_MECHANISMS: PLAIN
        KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
        KAFKA_OPTS: -Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf -Dzookeeper.sasl.client=false
      files:
        <<: *secrets
        /etc/kafka/secrets/broker_jaas.conf: |
          KafkaServer {
            org.apache.kafka.common.security.plain.PlainLoginModule required
            username="admin" password="admin-secret" user_admin="admin-secret" user_client="client-secret";
          };
          Client {
            org.apache.zookeeper.server.auth.DigestLoginModule required username="kafka" password="kafka-secret";
          };
  listeners:
    - {at: "localhost:9093", protocol: SASL_SSL, admits: [PLAIN client client-secret], refuses: [PLAIN kafka kafka-secret]}

trust-store-of-the-jvm:
  nodes:
    - host: broker
      files: *secrets
      env:
        <<: *kraft
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:SSL
        KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/kafka.broker.keystore.jks
        KAFKA_SSL_KEYSTORE_PASSWORD: store-secret
        KAFKA_SSL_CLIENT_AUTH: required
        KAFKA_OPTS: >-
          -Djavax.net.ssl.trustStore=/etc/kafka/secrets/kafka.broker.truststore.jks
          -Djavax.net.ssl.trustStorePassword=store-secret
  listeners: [{at: "localhost:9092", protocol: SSL, admits: [certificate app], refuses: [anonymous, certificate stranger]}]

kerberos-without-its-keytab:
  nodes:
    - host: broker
      env:
        <<: *kraft
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT_HOST:SASL_PLAINTEXT
        KAFKA_SASL_ENABLED_MECHANISMS: GSSAPI
        KAFKA_SASL_KERBEROS_SERVICE_NAME: kafka
        KAFKA_OPTS: -Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf
      files:
        /etc/kafka/secrets/broker_jaas.conf: |
          KafkaServer {
            com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="/etc/kafka/secrets/broker.keytab";
          };
  refusal: cannot get the Kerberos key from the keytab /etc/kafka/secrets/broker.keytab

role-based-access-control:
  nodes:
    - host: broker
      env:
        <<: *kraft
        KAFKA_AUTHORIZER_CLASS_NAME: io.confluent.kafka.security.authorizer.ConfluentServerAuthorizer
        KAFKA_CONFLUENT_AUTHORIZER_ACCESS_RULE_PROVIDERS: CONFLUENT,KRAFT_ACL
  refusal: authorizer.class.name names a Java class
