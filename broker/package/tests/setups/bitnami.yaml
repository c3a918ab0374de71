# The image bitnami/kafka, and the files that Bitnami's chart renders for it. Only that image's entry point could run them on Kafka.

x-single: &single
  KAFKA_CFG_NODE_ID: 0
  KAFKA_CFG_PROCESS_ROLES: controller,broker
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka:9093
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
  KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
  KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://:9092
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: PLAINTEXT
x-ssl: &ssl
  <<: *single
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,SSL:SSL
  KAFKA_CFG_LISTENERS: SSL://:9092,CONTROLLER://:9093
  KAFKA_CFG_ADVERTISED_LISTENERS: SSL://:9092
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: SSL
x-sasl-ssl: &sasl-ssl
  <<: *single
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
  KAFKA_CFG_LISTENERS: SASL_SSL://:9092,CONTROLLER://:9093
  KAFKA_CFG_ADVERTISED_LISTENERS: SASL_SSL://:9092
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: SASL_SSL
  KAFKA_CLIENT_LISTENER_NAME: SASL_SSL
  KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
  KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
  KAFKA_CONTROLLER_USER: controller_user
  KAFKA_CONTROLLER_PASSWORD: controller-secret
  KAFKA_INTER_BROKER_USER: broker_user
  KAFKA_INTER_BROKER_PASSWORD: broker-secret
  KAFKA_CLIENT_USERS: alice,bob
  KAFKA_CLIENT_PASSWORDS: alice-secret,bob-secret
  KAFKA_TLS_TYPE: JKS
  KAFKA_CERTIFICATE_PASSWORD: store-secret
x-stores: &stores
  /opt/bitnami/kafka/config/certs/kafka.keystore.jks: "@broker.jks"
  /opt/bitnami/kafka/config/certs/kafka.truststore.jks: "@trust.jks"

compose:
  kafka: false
  nodes: [{host: kafka, env: *single, volumes: [/bitnami]}]
  listeners: [{at: "kafka:9092"}]
  data: /bitnami/kafka/data

external-listener:
  kafka: false
  nodes:
    - host: kafka
      env:
        <<: *single
        ALLOW_PLAINTEXT_LISTENER: "yes"
        KAFKA_ENABLE_KRAFT: "yes"
        KAFKA_KRAFT_CLUSTER_ID: abcdefghijklmnopqrstuv
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT
        KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093,EXTERNAL://:9094
        KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092,EXTERNAL://localhost:9094
        KAFKA_CFG_MESSAGE_MAX_BYTES: 5000000
        KAFKA_CFG_MAX_REQUEST_SIZE: 5000000
  listeners: [{at: "kafka:9092"}, {at: "localhost:9094"}]
  settings: {message.max.bytes: "5000000"}

cluster:
  topic: [1, 3]
  nodes:
    - ids: [0, 1, 2]
      host: kafka-{id}
      volumes: [/bitnami/kafka]
      env:
        KAFKA_CFG_NODE_ID: "{id}"
        KAFKA_CFG_PROCESS_ROLES: controller,broker
        KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
        # No advertised listeners: clients are told this host.
        KAFKA_CFG_LISTENERS: PLAINTEXT://kafka-{id}:9092,CONTROLLER://:9093
        KAFKA_KRAFT_CLUSTER_ID: abcdefghijklmnopqrstuv
        KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka-0:9093,1@kafka-1:9093,2@kafka-2:9093
        KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
        KAFKA_CFG_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
        KAFKA_CFG_TRANSACTION_STATE_LOG_MIN_ISR: 2
  listeners: [{at: "kafka-0:9092", brokers: ["kafka-0:9092", "kafka-1:9092", "kafka-2:9092"]}]
  data: /bitnami/kafka/data

sasl-ssl-users:
  kafka: false
  nodes: [{host: kafka, env: *sasl-ssl, files: *stores}]
  listeners:
    - at: kafka:9092
      protocol: SASL_SSL
      admits: [PLAIN alice alice-secret, SCRAM-SHA-256 bob bob-secret, SCRAM-SHA-512 alice alice-secret,
               PLAIN broker_user broker-secret]
      refuses: [PLAIN alice bob-secret, PLAIN user bitnami, PLAIN controller_user controller-secret,
                SCRAM-SHA-512 broker_user broker-secret]

sasl-ssl-with-certificates:
  kafka: false
  nodes:
    - host: kafka
      files: *stores
      env:
        <<: *sasl-ssl
        KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH: required
        KAFKA_CFG_SASL_ENABLED_MECHANISMS: PLAIN
  listeners:
    - at: kafka:9092
      protocol: SASL_SSL
      admits: [PLAIN alice alice-secret certificate app]
      refuses: [PLAIN alice alice-secret, SCRAM-SHA-256 alice alice-secret certificate app]

pem-requires-certificates-by-default:
  kafka: false
  nodes:
    - host: kafka
      env: {<<: *ssl, KAFKA_TLS_TYPE: PEM}
      files:
        /bitnami/kafka/config/certs/kafka.keystore.pem: "@broker.crt"
        /bitnami/kafka/config/certs/kafka.keystore.key: "@broker.key"
        /bitnami/kafka/config/certs/kafka.truststore.pem: "@ca.crt"
  listeners: [{at: "kafka:9092", protocol: SSL, admits: [certificate app], refuses: [anonymous, certificate stranger]}]

jks-without-certificates:
  kafka: false
  nodes:
    - host: kafka
      env: {<<: *ssl, KAFKA_TLS_CLIENT_AUTH: none, KAFKA_CERTIFICATE_PASSWORD_FILE: /run/secrets/store}
      files: {<<: *stores, /run/secrets/store: "store-secret\n"}
  listeners: [{at: "kafka:9092", protocol: SSL}]

chart-default:
  topic: [1, 3]
  nodes:
    - ids: [0, 1, 2]
      host: kafka-controller-{id}.kafka-controller-headless.shop.svc
      volumes: [/bitnami/kafka]
      env:
        BITNAMI_DEBUG: "false"
        KAFKA_HEAP_OPTS: -XX:InitialRAMPercentage=75 -XX:MaxRAMPercentage=75
        KAFKA_CFG_PROCESS_ROLES: controller,broker
        KAFKA_KRAFT_CLUSTER_ID: abcdefghijklmnopqrstuv
        KAFKA_KRAFT_BOOTSTRAP_SCRAM_USERS: "true"
        KAFKA_CLIENT_USERS: user1,user2
        KAFKA_CLIENT_PASSWORDS_FILE: /opt/bitnami/kafka/config/secrets/client-passwords
        KAFKA_INTER_BROKER_USER: inter_broker_user
        KAFKA_INTER_BROKER_PASSWORD: broker-secret
        KAFKA_CONTROLLER_USER: controller_user
        KAFKA_CONTROLLER_PASSWORD: controller-secret
        KAFKA_PORT: tcp://10.96.0.7:9092
        KAFKA_SERVICE_PORT_TCP_CLIENT: 9092
      files:
        /opt/bitnami/kafka/config/secrets/client-passwords: first-secret,second-secret
        /opt/bitnami/kafka/config/server.properties: |
          node.id={id}
          process.roles=controller,broker
          listeners=CLIENT://:9092,INTERNAL://:9094,CONTROLLER://:9093
          advertised.listeners=CLIENT://kafka-controller-{id}.kafka-controller-headless.shop.svc:9092,\
            INTERNAL://kafka-controller-{id}.kafka-controller-headless.shop.svc:9094
          listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT
          controller.listener.names=CONTROLLER
          controller.quorum.bootstrap.servers=kafka-controller-0.kafka-controller-headless.shop.svc:9093,\
            kafka-controller-1.kafka-controller-headless.shop.svc:9093,kafka-controller-2.kafka-controller-headless.shop.svc:9093
          inter.broker.listener.name=INTERNAL
          log.dir=/bitnami/kafka/data
          logs.dir=/opt/bitnami/kafka/logs
          sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
          sasl.mechanism.controller.protocol=PLAIN
          sasl.mechanism.inter.broker.protocol=PLAIN
          listener.name.controller.sasl.enabled.mechanisms=PLAIN
          listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
            username="controller_user" password="controller-secret" user_controller_user="controller-secret";
          listener.name.client.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
            user_user1="first-secret" user_user2="second-secret";
          listener.name.client.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
          listener.name.client.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
          listener.name.internal.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
            username="inter_broker_user" password="broker-secret" user_inter_broker_user="broker-secret" user_user1="first-secret";
  listeners:
    - at: kafka-controller-0.kafka-controller-headless.shop.svc:9092
      protocol: SASL_PLAINTEXT
      brokers:
        - kafka-controller-0.kafka-controller-headless.shop.svc:9092
        - kafka-controller-1.kafka-controller-headless.shop.svc:9092
        - kafka-controller-2.kafka-controller-headless.shop.svc:9092
      admits: [PLAIN user1 first-secret, SCRAM-SHA-256 user1 first-secret, SCRAM-SHA-512 user2 second-secret]
      refuses: [PLAIN inter_broker_user broker-secret, SCRAM-SHA-256 user2 first-secret]
  data: /bitnami/kafka/data

misspelled-security-setting:
  nodes:
    - host: kafka
      files:
        /bitnami/kafka/config/server.properties: |
          log.dir=/bitnami/kafka/data
          logs.dir=/opt/bitnami/kafka/logs
          authorizer.class.nmae=org.apache.kafka.metadata.authorizer.StandardAuthorizer
  refusal: did you mean authorizer.class.name?
