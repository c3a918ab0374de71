// Go's serializers at the registry whose address is the first argument. It prints a topic and a value for each format,
// and reads a message of Protobuf that another client has written, which is the second argument.
//
// Later versions of the module than the one in go.mod need cgo for their serializers.
package main

import (
	"encoding/hex"
	"fmt"
	"log"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/test"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

type User struct {
	Name string `json:"Name"`
	Age  int32  `json:"Age"`
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

// Each has its own, so that nothing is answered from a cache.
func client() schemaregistry.Client {
	return must(schemaregistry.NewClient(schemaregistry.NewConfig(os.Args[1])))
}

func trip(topic string, writer serde.Serializer, reader serde.Deserializer, sent, read any) {
	value := must(writer.Serialize(topic, sent))
	must(0, reader.DeserializeInto(topic, value, read))
	fmt.Println(topic, hex.EncodeToString(value))
}

func main() {
	sent := User{"Ana", 31}
	var ofAvro, ofJSON User
	trip("go-avro", must(avrov2.NewSerializer(client(), serde.ValueSerde, avrov2.NewSerializerConfig())),
		must(avrov2.NewDeserializer(client(), serde.ValueSerde, avrov2.NewDeserializerConfig())), &sent, &ofAvro)
	trip("go-json", must(jsonschema.NewSerializer(client(), serde.ValueSerde, jsonschema.NewSerializerConfig())),
		must(jsonschema.NewDeserializer(client(), serde.ValueSerde, jsonschema.NewDeserializerConfig())), &sent, &ofJSON)

	message := &test.DependencyMessage{IsActive: true, TestMesssage: &test.TestMessage{TestString: "tea", TestSint64: -7}}
	var ofProtobuf test.DependencyMessage
	reader := must(protobuf.NewDeserializer(client(), serde.ValueSerde, protobuf.NewDeserializerConfig()))
	trip("go-protobuf", must(protobuf.NewSerializer(client(), serde.ValueSerde, protobuf.NewSerializerConfig())),
		reader, message, &ofProtobuf)
	if ofAvro != sent || ofJSON != sent || !proto.Equal(message, &ofProtobuf) {
		log.Panicf("read were %v, %v and %v", ofAvro, ofJSON, &ofProtobuf)
	}

	// The reader parses the .proto that the registry has made of the other's descriptor.
	var foreign emptypb.Empty
	must(0, reader.DeserializeInto("go-foreign", must(hex.DecodeString(os.Args[2])), &foreign))
	if proto.Size(&foreign) == 0 {
		log.Panic("the other's message is empty")
	}
}
