# The image apache/kafka, and the compose examples in Kafka's repository.

x-common: &common
  CLUSTER_ID: 4L6g3nShT-eMCtK--X86sw
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
  KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
x-single: &single
  <<: *common
  KAFKA_NODE_ID: 1
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
x-ssl: &ssl
  KAFKA_SSL_KEYSTORE_FILENAME: kafka01.keystore.jks
  KAFKA_SSL_KEYSTORE_CREDENTIALS: kafka_keystore_creds
  KAFKA_SSL_KEY_CREDENTIALS: kafka_ssl_key_creds
  KAFKA_SSL_TRUSTSTORE_FILENAME: kafka.truststore.jks
  KAFKA_SSL_TRUSTSTORE_CREDENTIALS: kafka_truststore_creds
  KAFKA_SSL_CLIENT_AUTH: required
  KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM: ""
x-secrets: &secrets
  /etc/kafka/secrets/kafka01.keystore.jks: "@two-passwords.jks"
  /etc/kafka/secrets/kafka.truststore.jks: "@trust.jks"
  /etc/kafka/secrets/kafka_keystore_creds: "store-secret\n"
  /etc/kafka/secrets/kafka_ssl_key_creds: "key-secret\n"
  /etc/kafka/secrets/kafka_truststore_creds: store-secret
x-mutual: &mutual
  protocol: SSL
  admits: [certificate app]
  refuses: [anonymous, certificate stranger]

no-variables:
  kafka: false
  nodes: [{host: broker}]
  listeners: [{at: "localhost:9092"}]
  settings: {auto.create.topics.enable: "true", log.retention.hours: "168"}

single-plaintext:
  nodes:
    - host: broker
      env: &plaintext
        <<: *single
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
        KAFKA_LISTENERS: CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092
        KAFKA_ADVERTISED_LISTENERS: PLAINTEXT_HOST://localhost:9092,PLAINTEXT://broker:19092
        KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  listeners: [{at: "localhost:9092"}, {at: "broker:19092"}]
  settings: {group.initial.rebalance.delay.ms: "0", transaction.state.log.min.isr: "1"}
  data: /tmp/kraft-combined-logs

kubernetes-service-links:
  nodes:
    - host: broker
      env:
        <<: *plaintext
        KAFKA_NUM_PARTITIONS: 3
        KAFKA_HEAP_OPTS: -Xmx512m -Xms512m
        KAFKA_PORT: tcp://10.96.0.7:9092
        KAFKA_SERVICE_HOST: 10.96.0.7
        KAFKA_SERVICE_PORT: 9092
        KAFKA_SERVICE_PORT_CLIENT: 9092
        KAFKA_PORT_9092_TCP: tcp://10.96.0.7:9092
        KAFKA_PORT_9092_TCP_ADDR: 10.96.0.7
        KAFKA_PORT_9092_TCP_PORT: 9092
        KAFKA_PORT_9092_TCP_PROTO: tcp
        KAFKA_BROKER_PORT: tcp://10.96.0.8:9092
  listeners: [{at: "localhost:9092"}]
  topic: [3, 1]

single-ssl:
  nodes:
    - host: broker
      files: *secrets
      env:
        <<: [*single, *ssl]
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: SSL:SSL,CONTROLLER:PLAINTEXT,SSL-INTERNAL:SSL
        KAFKA_LISTENERS: SSL://:9093,CONTROLLER://:29093,SSL-INTERNAL://:19093
        KAFKA_ADVERTISED_LISTENERS: SSL://localhost:9093,SSL-INTERNAL://broker:19093
        KAFKA_INTER_BROKER_LISTENER_NAME: SSL-INTERNAL
  listeners: [{<<: *mutual, at: "localhost:9093"}, {<<: *mutual, at: "broker:19093"}]

file-input:
  nodes:
    - host: broker
      env:
        KAFKA_NODE_ID: 1
        KAFKA_PROCESS_ROLES: broker,controller
        KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker:29093
        KAFKA_LISTENERS: PLAINTEXT_HOST://:9092,SSL://:9093,CONTROLLER://:29093,PLAINTEXT://:19092
      files:
        <<: *secrets
        /mnt/shared/config/server.properties: |
          process.roles=broker
          advertised.listeners=PLAINTEXT_HOST://localhost:9092,SSL://localhost:9093,PLAINTEXT://broker:19092
          listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
          controller.listener.names=CONTROLLER
          inter.broker.listener.name=PLAINTEXT
          log.dirs=/tmp/kraft-combined-logs
          offsets.topic.replication.factor=1
          ssl.client.auth=required
          ssl.keystore.location=/etc/kafka/secrets/kafka01.keystore.jks
          ssl.keystore.password=store-secret
          ssl.key.password=key-secret
          ssl.truststore.location=/etc/kafka/secrets/kafka.truststore.jks
          ssl.truststore.password=store-secret
  listeners: [{at: "localhost:9092"}, {at: "broker:19092"}, {<<: *mutual, at: "localhost:9093"}]
  data: /tmp/kraft-combined-logs

sasl-plain-jaas-file:
  nodes:
    - host: broker
      env: &sasl
        <<: *single
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT
        KAFKA_LISTENERS: SASL_PLAINTEXT://:9094,CONTROLLER://:29093
        KAFKA_ADVERTISED_LISTENERS: SASL_PLAINTEXT://localhost:9094
        KAFKA_INTER_BROKER_LISTENER_NAME: SASL_PLAINTEXT
        KAFKA_SASL_ENABLED_MECHANISMS: PLAIN
        KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
        KAFKA_OPTS: -Djava.security.auth.login.config=/etc/kafka/secrets/broker_jaas.conf
      files:
        /etc/kafka/secrets/broker_jaas.conf: |
          /* The broker's own login, and its users. */
          KafkaServer {
              org.apache.kafka.common.security.plain.PlainLoginModule required
              username="admin"
              password="admin-secret"
              user_admin="admin-secret"
              // user_former="former-secret"
              user_alice="alice//secret;";
          };
          KafkaClient {
              org.apache.kafka.common.security.plain.PlainLoginModule required user_client="client-secret";
          };
  listeners:
    - at: localhost:9094
      protocol: SASL_PLAINTEXT
      admits: [PLAIN admin admin-secret, PLAIN alice alice//secret;]
      refuses: [PLAIN alice admin-secret, PLAIN former former-secret, PLAIN client client-secret, SCRAM-SHA-256 admin admin-secret]

jaas-precedence:
  nodes:
    - host: broker
      env:
        <<: *sasl
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,EXTERNAL:SASL_PLAINTEXT,OWN:SASL_PLAINTEXT
        KAFKA_LISTENERS: INTERNAL://:9092,EXTERNAL://:9093,OWN://:9094,CONTROLLER://:29093
        KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker:9092,EXTERNAL://localhost:9093,OWN://localhost:9094
        KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
        KAFKA_OPTS: -Dbob.password=bob-secret -Djava.security.auth.login.config==/etc/kafka/jaas.conf
        KAFKA_SASL_JAAS_CONFIG: org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="unprefixed";
        KAFKA_LISTENER_NAME_OWN_PLAIN_SASL_JAAS_CONFIG: >-
          org.apache.kafka.common.security.plain.PlainLoginModule required user_carol="carol-secret";
      files:
        /etc/kafka/jaas.conf: |
          KafkaServer {
              org.apache.kafka.common.security.scram.ScramLoginModule required;
              org.apache.kafka.common.security.plain.PlainLoginModule required
                  username="admin" password="admin-secret" user_admin="admin-secret";
          };
          external.KafkaServer {
              org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="${bob.password}";
          };
          own.KafkaServer {
              org.apache.kafka.common.security.plain.PlainLoginModule required user_dave="dave-secret";
          };
  listeners:
    - at: broker:9092
      protocol: SASL_PLAINTEXT
      admits: [PLAIN admin admin-secret]
      refuses: [PLAIN bob bob-secret, PLAIN admin unprefixed]
    - {at: "localhost:9093", protocol: SASL_PLAINTEXT, admits: [PLAIN bob bob-secret], refuses: [PLAIN admin admin-secret]}
    - at: localhost:9094
      protocol: SASL_PLAINTEXT
      admits: [PLAIN carol carol-secret]
      refuses: [PLAIN dave dave-secret, PLAIN admin admin-secret]

jaas-file-missing:
  nodes: [{host: broker, env: *sasl}]
  refusal: the JAAS file /etc/kafka/secrets/broker_jaas.conf cannot be used

cluster-combined-plaintext:
  topic: [1, 3]
  nodes:
    - ids: [1, 2, 3]
      host: kafka-{id}
      env: &combined
        <<: *common
        KAFKA_NODE_ID: "{id}"
        KAFKA_PROCESS_ROLES: broker,controller
        KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
        KAFKA_LISTENERS: PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://localhost:2{id}192
        KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-{id}:19092,PLAINTEXT_HOST://localhost:2{id}192
        KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  listeners:
    - {at: "kafka-1:19092", brokers: ["kafka-1:19092", "kafka-2:19092", "kafka-3:19092"]}
    - {at: "localhost:22192", brokers: ["localhost:21192", "localhost:22192", "localhost:23192"]}

cluster-combined-ssl:
  topic: [1, 3]
  nodes:
    - ids: [1, 2, 3]
      host: kafka-{id}
      files: *secrets
      env:
        <<: [*ssl, *combined]
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: SSL:SSL,CONTROLLER:PLAINTEXT,SSL-INTERNAL:SSL
        KAFKA_LISTENERS: SSL-INTERNAL://:19093,CONTROLLER://:9093,SSL://localhost:2{id}193
        KAFKA_ADVERTISED_LISTENERS: SSL-INTERNAL://kafka-{id}:19093,SSL://localhost:2{id}193
        KAFKA_INTER_BROKER_LISTENER_NAME: SSL-INTERNAL
        KAFKA_SECURITY_PROTOCOL: SSL
  listeners:
    - {<<: *mutual, at: "localhost:21193", brokers: ["localhost:21193", "localhost:22193", "localhost:23193"]}

cluster-isolated-plaintext:
  topic: [1, 3]
  nodes:
    - &controllers
      ids: [1, 2, 3]
      host: controller-{id}
      env:
        <<: *common
        KAFKA_NODE_ID: "{id}"
        KAFKA_PROCESS_ROLES: controller
        KAFKA_CONTROLLER_QUORUM_VOTERS: &voters 1@controller-1:29092,2@controller-2:29092,3@controller-3:29092
        KAFKA_LISTENERS: CONTROLLER://:29092
        KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
    - ids: [4, 5, 6]
      host: kafka-{id}
      env: &isolated
        <<: *combined
        KAFKA_PROCESS_ROLES: broker
        KAFKA_CONTROLLER_QUORUM_VOTERS: *voters
        KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://localhost:2{id}192
  listeners:
    - {at: "kafka-4:19092", brokers: ["kafka-4:19092", "kafka-5:19092", "kafka-6:19092"]}

cluster-isolated-ssl:
  topic: [1, 3]
  nodes:
    - *controllers
    - ids: [4, 5, 6]
      host: kafka-{id}
      files: *secrets
      env:
        <<: [*ssl, *isolated]
        # Not in the example. Weir has one peer port, and these controllers have no certificates.
        KAFKA_WEIR_PEER_PLAINTEXT_ALLOWED: "true"
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: SSL:SSL,CONTROLLER:PLAINTEXT,SSL-INTERNAL:SSL
        KAFKA_LISTENERS: SSL-INTERNAL://:19093,SSL://localhost:2{id}193
        KAFKA_ADVERTISED_LISTENERS: SSL-INTERNAL://kafka-{id}:19093,SSL://localhost:2{id}193
        KAFKA_INTER_BROKER_LISTENER_NAME: SSL-INTERNAL
        KAFKA_SECURITY_PROTOCOL: SSL
  listeners:
    - {<<: *mutual, at: "kafka-4:19093", brokers: ["kafka-4:19093", "kafka-5:19093", "kafka-6:19093"]}
