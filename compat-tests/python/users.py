"""What the clients need on the secured broker, made by a super user with librdkafka's admin client."""

from confluent_kafka.admin import (AclBinding, AclBindingFilter, AclOperation, AclPermissionType, AdminClient, NewTopic, ResourcePatternType,
                                   ResourceType, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion)

from common.checks import PATIENCE_SECONDS, eventually


def make(bootstrap: str, user: str, operator: str, password: str, topic: str) -> None:
    """A topic; a user who may write it, and read it in groups; and an operator, who may do all with the cluster and the clients' topics."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(topic, 1, 1)])[topic].result(PATIENCE_SECONDS)
    for mechanism in (ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512):
        upsertion = UserScramCredentialUpsertion(user, ScramCredentialInfo(mechanism, 4096), password.encode())
        admin.alter_user_scram_credentials([upsertion])[user].result(PATIENCE_SECONDS)
    literal, prefixed = ResourcePatternType.LITERAL, ResourcePatternType.PREFIXED
    rules = [(ResourceType.TOPIC, topic, literal, user, AclOperation.WRITE), (ResourceType.TOPIC, topic, literal, user, AclOperation.READ),
             (ResourceType.GROUP, topic, prefixed, user, AclOperation.READ),
             (ResourceType.TOPIC, topic.split("-")[0], prefixed, operator, AclOperation.ALL),
             # librdkafka calls the cluster a broker.
             (ResourceType.BROKER, "kafka-cluster", literal, operator, AclOperation.ALL)]
    acls = [AclBinding(kind, name, pattern, f"User:{who}", "*", operation, AclPermissionType.ALLOW) for kind, name, pattern, who, operation in rules]
    for future in admin.create_acls(acls).values():
        future.result(PATIENCE_SECONDS)
    last = AclBindingFilter(ResourceType.BROKER, None, literal, f"User:{operator}", None, AclOperation.ANY, AclPermissionType.ANY)
    eventually("the broker knows the ACLs", lambda: bool(admin.describe_acls(last).result(PATIENCE_SECONDS)))
