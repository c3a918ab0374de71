"""What a broker without authorizer, SASL and tokens says about them; and about moves in its one directory."""

from ..sequence import sequence
from ..talk import Talk

ACL_FILTER = {"ResourceTypeFilter": 1, "PatternTypeFilter": 1, "Operation": 1, "PermissionType": 1}
ACL = {"ResourceType": 2, "ResourceName": "t", "ResourcePatternType": 3, "Principal": "User:a", "Host": "*",
        "Operation": 3, "PermissionType": 3}


@sequence("acls.describe", api="DescribeAcls", cases={
    "any": {}, "topic": {"ResourceTypeFilter": 2, "ResourceNameFilter": "t"}, "unknown_type": {"ResourceTypeFilter": 77},
    "unknown_operation": {"Operation": 99}})
def describe_acls(t: Talk, chosen: dict) -> None:
    t.send("DescribeAcls", ACL_FILTER | chosen)


@sequence("acls.create", api="CreateAcls", cases={
    "one": [{}], "two": [{}, {}], "none": [], "no_name": [{"ResourceName": ""}], "unknown_type": [{"ResourceType": 99}]})
def create_acls(t: Talk, changes: list[dict]) -> None:
    t.send("CreateAcls", {"Creations": [ACL | change for change in changes]})


@sequence("acls.delete", api="DeleteAcls", cases={"one": [{}], "two": [{}, {}], "none": [], "unknown": [{"Operation": 99}]})
def delete_acls(t: Talk, changes: list[dict]) -> None:
    t.send("DeleteAcls", {"Filters": [ACL_FILTER | change for change in changes]})


@sequence("sasl.handshake", api="SaslHandshake", cases=["PLAIN", "SCRAM-SHA-256", ""])
def handshake(t: Talk, mechanism: str) -> None:
    """Refused, and the connection goes on."""
    t.send("SaslHandshake", {"Mechanism": mechanism})
    t.send("Metadata", {"Topics": []})


@sequence("sasl.authenticate", api="SaslAuthenticate", cases={"plain": b"\0a\0b", "empty": b""})
def authenticate(t: Talk, data: bytes) -> None:
    t.send("SaslAuthenticate", {"AuthBytes": data})
    t.send("Metadata", {"Topics": []})


@sequence("tokens.create", api="CreateDelegationToken")
def create_token(t: Talk) -> None:
    t.send("CreateDelegationToken", {"Renewers": [], "MaxLifetimeMs": -1})
    t.send("CreateDelegationToken", {"Renewers": [{"PrincipalType": "User", "PrincipalName": "a"}], "MaxLifetimeMs": 1000})


@sequence("tokens.renew", api="RenewDelegationToken")
def renew_token(t: Talk) -> None:
    t.send("RenewDelegationToken", {"Hmac": b"x", "RenewPeriodMs": 1000})


@sequence("tokens.expire", api="ExpireDelegationToken")
def expire_token(t: Talk) -> None:
    t.send("ExpireDelegationToken", {"Hmac": b"x", "ExpiryTimePeriodMs": -1})


@sequence("tokens.describe", api="DescribeDelegationToken", cases={
    "all": None, "none": [], "one": [{"PrincipalType": "User", "PrincipalName": "a"}]})
def describe_tokens(t: Talk, owners: list[dict] | None) -> None:
    t.send("DescribeDelegationToken", {"Owners": owners})


@sequence("scram.describe", api="DescribeUserScramCredentials", cases={
    "all": None, "none": [], "one": ["a"], "twice": ["b", "a", "b"], "empty": [""]})
def describe_scram(t: Talk, users: list[str] | None) -> None:
    t.send("DescribeUserScramCredentials", {"Users": users if users is None else [{"Name": user} for user in users]})


@sequence("move_log_dirs.own", api="AlterReplicaLogDirs", cases={
    "same": ("", "t", [0, 1]), "other": ("/elsewhere", "t", [0]), "slash": ("/", "t", [0]), "partition": ("", "t", [1, 7, -1]),
    "topic": ("", "none", [0]), "no_partitions": ("", "t", []), "twice": ("", "t", [0, 0])})
def move_replicas(t: Talk, case: tuple[str, str, list[int]]) -> None:
    """To the directory where they lie, or to one that is not the broker's."""
    t.topic(partitions=2)
    own = t.ask("DescribeLogDirs", {"Topics": []})["Results"][0]["LogDir"]
    added, topic, partitions = case
    t.send("AlterReplicaLogDirs", {"Dirs": [{"Path": own + added, "Topics": [{"Name": t.name(topic), "Partitions": partitions}]}]})
