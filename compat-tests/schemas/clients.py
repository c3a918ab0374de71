"""Serializers and clients of others, unchanged. What they write goes through topics that check it."""

import json
import subprocess
from typing import Any

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2  # type: ignore[import-untyped]
from google.type import money_pb2  # type: ignore[import-untyped]

from harness.brokers import Broker
from harness.schemas import GO, JAVA
from rig import SECONDS, Sender, checked_topic, framed, registry

# As protoc describes them.
FILES = [
    """name: "shop/user.proto" package: "shop" syntax: "proto3"
    message_type { name: "User" field { name: "name" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL } }""",
    f"""name: "order.proto" package: "shop" syntax: "proto3" options {{ java_package: "org.shop" }}
    dependency: ["shop/user.proto", "{timestamp_pb2.DESCRIPTOR.name}", "{money_pb2.DESCRIPTOR.name}"]
    message_type {{ name: "Other" }}
    message_type {{ name: "Order"
      field {{ name: "user" number: 1 type: TYPE_MESSAGE type_name: ".shop.User" label: LABEL_OPTIONAL }}
      field {{ name: "at" number: 2 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" label: LABEL_OPTIONAL }}
      field {{ name: "price" number: 3 type: TYPE_MESSAGE type_name: ".google.type.Money" label: LABEL_OPTIONAL }}
      field {{ name: "counts" number: 4 type: TYPE_MESSAGE type_name: ".shop.Order.CountsEntry" label: LABEL_REPEATED }}
      field {{ name: "note" number: 5 type: TYPE_STRING label: LABEL_OPTIONAL proto3_optional: true oneof_index: 0 }}
      oneof_decl {{ name: "_note" }}
      nested_type {{ name: "CountsEntry" options {{ map_entry: true }}
        field {{ name: "key" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL }}
        field {{ name: "value" number: 2 type: TYPE_SINT32 label: LABEL_OPTIONAL }} }}
      nested_type {{ name: "Line" field {{ name: "sku" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL }} }} }}""",
    """name: "of_go.proto" package: "test" syntax: "proto3"
    message_type { name: "DependencyMessage" field { name: "is_active" number: 1 type: TYPE_BOOL label: LABEL_OPTIONAL } }""",
]
for _file in FILES:
    descriptor_pool.Default().AddSerializedFile(text_format.Parse(_file, descriptor_pb2.FileDescriptorProto()).SerializeToString())


def _class(name: str) -> Any:
    return message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName(name))


def _order() -> Any:
    return _class("shop.Order")(user={"name": "Ana"}, at={"seconds": 60}, price={"units": 3}, counts={"tea": -2}, note="")


def _client(broker: Broker) -> SchemaRegistryClient:
    """One with nothing in its cache."""
    return SchemaRegistryClient({"url": registry(broker).url})


def _of(topic: str) -> SerializationContext:
    return SerializationContext(topic, MessageField.VALUE)


def _passes(broker: Broker, topic: str, value: bytes) -> None:
    """A topic that checks takes the value, and not the same without its last byte."""
    checked_topic(broker, topic)
    sender = Sender(broker.bootstrap)
    assert sender.takes(topic, value) and not sender.takes(topic, value[:-1]), value


def _trip(broker: Broker, topic: str, writer: Any, reader: Any, sent: object) -> None:
    value = writer(sent, _of(topic))
    _passes(broker, topic, value)
    read = reader(value, _of(topic))
    assert read == sent, read


def avro(broker: Broker) -> str:
    """With a reference; a later version is read by an earlier one, and one that breaks is refused."""
    client = _client(broker)
    client.register_schema("address", Schema(json.dumps({"type": "record", "name": "x.Address", "fields": [{"name": "zip", "type": "int"}]}), "AVRO"))

    def user(*more: object) -> Schema:
        fields = [{"name": "address", "type": "x.Address"}, {"name": "tags", "type": {"type": "map", "values": ["null", "double"]}}, *more]
        return Schema(json.dumps({"type": "record", "name": "User", "fields": fields}), "AVRO", [SchemaReference("x.Address", "address", 1)])

    sent = {"address": {"zip": 150}, "tags": {"a": None, "b": 1.5}}
    _trip(broker, "py-avro", AvroSerializer(client, user()), AvroDeserializer(_client(broker)), sent)
    later = AvroSerializer(client, user({"name": "age", "type": "int", "default": 0}))(sent | {"age": 3}, _of("py-avro"))
    assert AvroDeserializer(_client(broker), user())(later, _of("py-avro")) == sent
    breaking = user({"name": "city", "type": "string"})
    assert not client.test_compatibility("py-avro-value", breaking)
    try:
        AvroSerializer(client, breaking)(sent | {"city": "Oslo"}, _of("py-avro"))
    except SchemaRegistryError as refusal:
        assert refusal.http_status_code == 409 and "/city" in str(refusal), refusal
        return f"versions {client.get_versions('py-avro-value')}"
    raise AssertionError("a schema that breaks was taken")


def json_schema(broker: Broker) -> str:
    """With a reference, and normalized."""
    client = _client(broker)
    client.register_schema("zip", Schema(json.dumps({"type": "string", "pattern": r"^\d{4}$"}), "JSON"))
    text = json.dumps({"$schema": "http://json-schema.org/draft-07/schema#", "title": "User", "type": "object",
                       "properties": {"zip": {"$ref": "zip.json"}}, "required": ["zip"]})
    schema = Schema(text, "JSON", [SchemaReference("zip.json", "zip", 1)])
    writer = JSONSerializer(schema, client, conf={"normalize.schemas": True})
    _trip(broker, "py-json", writer, JSONDeserializer(None, schema_registry_client=_client(broker)), {"zip": "0150"})
    value = writer({"zip": "0150"}, _of("py-json"))
    assert not Sender(broker.bootstrap).takes("py-json", value.replace(b"0150", b"Oslo"))
    return "a pattern of a reference holds"


def protobuf(broker: Broker) -> str:
    """Descriptors are sent and asked for; with imports that are registered, and those that are not."""
    for topic, sent in [("py-protobuf", _order()), ("py-nested", _class("shop.Order.Line")(sku="tea"))]:
        writer = ProtobufSerializer(type(sent), _client(broker))
        _trip(broker, topic, writer, ProtobufDeserializer(type(sent), None, _client(broker)), sent)
    ways = [{}, {"auto.register.schemas": False}, {"auto.register.schemas": False, "use.latest.version": True}]
    assert len({ProtobufSerializer(type(_order()), _client(broker), way)(_order(), _of("py-protobuf")) for way in ways}) == 1
    text = _client(broker).get_latest_version("py-protobuf-value").schema.schema_str or ""
    assert "map<string, sint32> counts = 4;" in text, text
    return f"kept as a .proto of {len(text)} bytes"


def connect(broker: Broker) -> str:
    """Kafka Connect's converter uses Confluent's options without importing them. Python's deserializer fetches that as a descriptor."""
    text = """syntax = "proto3"; package test;
    message DependencyMessage { bool is_active = 1 [(confluent.field_meta) = { params: [{ key: "connect.name", value: "flag" }] }]; }"""
    schema = _client(broker).register_schema("connect-value", Schema(text, "PROTOBUF"))
    value = framed(schema, b"\0\x08\x01")
    _passes(broker, "connect", value)
    message: Any = ProtobufDeserializer(_class("test.DependencyMessage"), None, _client(broker))(value, _of("connect"))
    assert message.is_active
    fetched = _client(broker).get_schema(schema)
    assert _client(broker).lookup_schema("connect-value", fetched).schema_id == schema
    return "registered, validated, decoded and looked up"


def go(broker: Broker) -> str:
    """The three formats; Python reads what Go has written, and Go what Python has."""
    order = ProtobufSerializer(_class("shop.Order"), _client(broker))(_order(), _of("go-foreign"))
    assert order
    values = {topic: bytes.fromhex(value) for topic, value in map(str.split, _run(*GO, registry(broker).url, order.hex()).splitlines())}
    for topic, value in values.items():
        _passes(broker, topic, value)
    readers: dict[str, Any] = {"go-avro": AvroDeserializer(_client(broker)), "go-json": JSONDeserializer(None, schema_registry_client=_client(broker))}
    for topic, reader in readers.items():
        assert reader(values[topic], _of(topic)) == {"Name": "Ana", "Age": 31}
    message: Any = ProtobufDeserializer(_class("test.DependencyMessage"), None, _client(broker))(values["go-protobuf"], _of("go-protobuf"))
    assert message.is_active
    return ", ".join(values)


def java(broker: Broker) -> str:
    """The program checks each answer."""
    _run(*JAVA, registry(broker).url)
    return "versions, levels, references, deletion and import"


def _run(*command: str) -> str:
    ran = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS)
    assert ran.returncode == 0, ran.stderr[-2000:]
    return ran.stdout
