"""ACLs themselves: which are taken, what filters find and delete, and which rule decides."""

from .. import logins
from ..logins import (ALL, ALLOW, ALTER, ALTER_CONFIGS, ANY, CLUSTER, DELEGATION_TOKEN, DELETE, DENY, DESCRIBE, DESCRIBE_CONFIGS, GROUP, LITERAL,
                      MATCH, PREFIXED, READ, TOPIC, TRANSACTIONAL_ID, USER, WRITE, acl, acls_of)
from ..schema import Message
from ..sequence import sequence
from ..talk import Talk


def _all_of(t: Talk, user: str) -> None:
    t.settle()
    t.send("DescribeAcls", acls_of(user))


@sequence("rules.create", api="CreateAcls", versions=(1, 3), cases={
    "usual": {}, "prefixed": {"ResourcePatternType": PREFIXED}, "wildcard": {"ResourceName": "*"}, "deny": {"PermissionType": DENY},
    "no_name": {"ResourceName": ""}, "odd_name": {"ResourceName": "a b/ä"}, "cluster": {"ResourceType": CLUSTER, "ResourceName": logins.THE_CLUSTER},
    "other_cluster": {"ResourceType": CLUSTER}, "token": {"ResourceType": DELEGATION_TOKEN}, "user": {"ResourceType": USER},
    "transactional_id": {"ResourceType": TRANSACTIONAL_ID}, "any_kind": {"ResourceType": ANY}, "unknown_kind": {"ResourceType": 99},
    "any_pattern": {"ResourcePatternType": ANY}, "match": {"ResourcePatternType": MATCH}, "unknown_pattern": {"ResourcePatternType": 0},
    "any_operation": {"Operation": ANY}, "unknown_operation": {"Operation": 99}, "foreign_operation": {"Operation": logins.CLUSTER_ACTION},
    "any_permission": {"PermissionType": ANY}, "unknown_permission": {"PermissionType": 0}, "no_type": {"Principal": "name"},
    "no_principal": {"Principal": ""}, "other_type": {"Principal": "Group:name"}, "address": {"Host": "192.0.2.1"},
    "host_name": {"Host": "some.invalid"}, "no_host": {"Host": ""}, "network": {"Host": "192.0.2.0/24"}, "network_v6": {"Host": "2001:db8::/32"},
    "network_of_host": {"Host": "192.0.2.7/24"}, "long_prefix": {"Host": "192.0.2.0/33"}, "long_prefix_v6": {"Host": "2001:db8::/129"},
    "no_prefix": {"Host": "192.0.2.0/"}, "no_network": {"Host": "some.invalid/8"}})
def create(t: Talk, changes: Message) -> None:
    """Beside one that is good."""
    user = t.name("user")
    t.send("CreateAcls", {"Creations": [acl(user, READ, GROUP, t.name()), acl(user, READ, TOPIC, t.name()) | changes]})
    _all_of(t, user)


@sequence("rules.twice", api="CreateAcls")
def twice(t: Talk) -> None:
    user = t.name("user")
    one = acl(user, READ, TOPIC, t.name())
    for creations in ([], [one, one], [one]):
        t.send("CreateAcls", {"Creations": creations})
    _all_of(t, user)
    for filters in ([], [acls_of(user), acls_of(user)], [acls_of(user)]):
        t.send("DeleteAcls", {"Filters": filters})
    _all_of(t, user)


def _some(t: Talk) -> str:
    user = t.name("user")
    logins.prepare(t, [], [
        acl(user, READ, TOPIC, "orders"), acl(user, WRITE, TOPIC, "orders", host="192.0.2.1"), acl(user, ALL, TOPIC, "orders", PREFIXED, DENY),
        acl(user, READ, TOPIC, "ord", PREFIXED), acl(user, READ, TOPIC, "orders-new", PREFIXED), acl(user, DESCRIBE, TOPIC, "*"),
        acl(user, READ, TOPIC, "*", PREFIXED), acl(user, READ, GROUP, "orders"), acl(user, ALTER, CLUSTER)])
    return user


FILTERS: dict[str, Message] = {
    "all": {}, "topics": {"ResourceTypeFilter": TOPIC}, "name": {"ResourceNameFilter": "orders"}, "no_name": {"ResourceNameFilter": ""},
    "literal": {"ResourceNameFilter": "orders", "PatternTypeFilter": LITERAL}, "prefixed": {"PatternTypeFilter": PREFIXED},
    "match": {"ResourceNameFilter": "orders", "PatternTypeFilter": MATCH}, "match_all": {"PatternTypeFilter": MATCH},
    "wildcard": {"ResourceNameFilter": "*"}, "match_wildcard": {"ResourceNameFilter": "*", "PatternTypeFilter": MATCH},
    "host": {"HostFilter": "192.0.2.1"}, "any_host": {"HostFilter": "*"}, "read": {"Operation": READ}, "operation_all": {"Operation": ALL},
    "deny": {"PermissionType": DENY}, "unknown_kind": {"ResourceTypeFilter": 99}, "unknown_pattern": {"PatternTypeFilter": 0},
    "unknown_operation": {"Operation": 0}, "unknown_permission": {"PermissionType": 99}}


@sequence("rules.describe", api="DescribeAcls")
def describe(t: Talk) -> None:
    user = _some(t)
    for fields in FILTERS.values():
        t.send("DescribeAcls", acls_of(user, **fields))


@sequence("rules.delete", api="DeleteAcls", versions="newest", cases=FILTERS)
def delete(t: Talk, fields: Message) -> None:
    user = _some(t)
    t.send("DeleteAcls", {"Filters": [acls_of(user, **fields), acls_of(t.name("nobody"))]})
    _all_of(t, user)


# Operation, how much of the topic's name or `*`, pattern, permission, and the host.
@sequence("rules.decide", cases={
    **{f"implied_{operation}": [(operation, "ab", LITERAL, ALLOW)] for operation in (ALL, READ, WRITE, DELETE, ALTER, ALTER_CONFIGS)},
    **{f"denied_{operation}": [(ALL, "ab", LITERAL, ALLOW), (operation, "ab", LITERAL, DENY)]
       for operation in (ALL, READ, DESCRIBE, ALTER_CONFIGS, DESCRIBE_CONFIGS)},
    "prefix": [(READ, "a", PREFIXED, ALLOW), (WRITE, "ab", PREFIXED, ALLOW), (ALTER, "abc", PREFIXED, ALLOW), (DELETE, "a", LITERAL, ALLOW)],
    "capitals": [(READ, "AB", LITERAL, ALLOW)], "wildcard": [(READ, "*", LITERAL, ALLOW)], "star_as_prefix": [(READ, "*", PREFIXED, ALLOW)],
    "wider_deny": [(READ, "ab", LITERAL, ALLOW), (WRITE, "ab", LITERAL, ALLOW), (READ, "*", LITERAL, DENY)],
    "narrower_deny": [(ALL, "*", LITERAL, ALLOW), (WRITE, "a", PREFIXED, DENY)],
    "hosts": [(READ, "ab", LITERAL, ALLOW, "127.0.0.1"), (WRITE, "ab", LITERAL, ALLOW, "192.0.2.1"), (READ, "ab", LITERAL, DENY, "192.0.2.1")],
    "networks": [(READ, "ab", LITERAL, ALLOW, "127.0.0.0/8"), (WRITE, "ab", LITERAL, ALLOW, "127.0.0.2/31"), (ALTER, "ab", LITERAL, ALLOW, "127.0.0.1/32"),
                 (DELETE, "ab", LITERAL, ALLOW, "::/0"), (ALTER_CONFIGS, "ab", LITERAL, ALLOW, "0.0.0.0/0")],
    "denied_network": [(ALL, "ab", LITERAL, ALLOW), (READ, "ab", LITERAL, DENY, "127.0.0.9/24"), (WRITE, "ab", LITERAL, DENY, "192.0.2.0/24")],
    "denied_host": [(ALL, "ab", LITERAL, ALLOW), (READ, "ab", LITERAL, DENY, "127.0.0.1")]})
def decide(t: Talk, rules: list[tuple]) -> None:
    """Metadata tells all that a user may do with a topic."""
    topic, user = t.topic("ab"), t.name("user")
    logins.prepare(t, [user], [acl(user, operation, TOPIC, name if name == "*" else t.name(name), *rest) for operation, name, *rest in rules])
    t.send("Metadata", {"Topics": [{"Name": topic.name}], "IncludeTopicAuthorizedOperations": True}, on=logins.login(t, user))


@sequence("rules.principals")
def principals(t: Talk) -> None:
    """A rule for every user, one for another kind of principal, and a super user, whom nothing is denied."""
    topic, user = t.topic(), t.name("user")
    logins.prepare(t, [user], [acl("*", READ, TOPIC, topic.name), acl("*", ALTER, TOPIC, topic.name, permission=DENY),
                               acl(user, ALTER, TOPIC, topic.name), acl("ANONYMOUS", ALL, TOPIC, topic.name, permission=DENY),
                               acl(user, WRITE, TOPIC, topic.name) | {"Principal": f"Group:{user}"}])
    for connection in (logins.login(t, user), t.connection):
        t.send("Metadata", {"Topics": [{"Name": topic.name}], "IncludeTopicAuthorizedOperations": True}, on=connection)
    t.ask("DeleteAcls", {"Filters": [acls_of(None, ResourceNameFilter=topic.name)]})
