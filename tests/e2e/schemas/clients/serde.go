// Answers the requests of ../serializers.py with Confluent's serializers for Go.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

type request struct {
	URLs                 []string
	Format, Topic, Place string
	Message, Mode        string
	Files, References    []json.RawMessage
	Record               json.RawMessage
	written
}

type written struct {
	Value   []byte            `json:"value"`
	Headers map[string][]byte `json:"headers"`
}

// Customer is the type from which the serializers derive a schema.
type Customer struct {
	Name string `json:"name" avro:"name"`
}

func main() {
	for input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); input.More(); {
		var asked request
		check(input.Decode(&asked))
		registry := must(schemaregistry.NewClient(schemaregistry.NewConfig(strings.Join(asked.URLs, ","))))
		if result, err := handle(registry, asked); err != nil {
			check(output.Encode(map[string]any{"error": fmt.Sprint(err)}))
		} else {
			check(output.Encode(map[string]any{"result": result}))
		}
	}
}

func handle(registry schemaregistry.Client, asked request) (result any, err error) {
	// The deserializer panics if a record names a message that its schema lacks.
	defer func() {
		if problem := recover(); problem != nil {
			err = fmt.Errorf("panic: %v", problem)
		}
	}()
	if asked.Record != nil {
		return write(registry, asked)
	}
	return read(registry, asked)
}

func write(registry schemaregistry.Client, asked request) (any, error) {
	settings := *serde.NewSerializerConfig()
	var record any = &Customer{}
	// A schema that the serializer derives from a type cannot have references.
	if len(asked.References) > 0 {
		settings.AutoRegisterSchemas, settings.UseLatestVersion, record = false, true, &map[string]any{}
	}
	check(json.Unmarshal(asked.Record, record))
	var serializer serde.Serializer
	var base *serde.BaseSerializer
	switch asked.Format {
	case "AVRO":
		avro := must(avrov2.NewSerializer(registry, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: settings}))
		serializer, base = avro, &avro.BaseSerializer
	case "JSON":
		text := must(jsonschema.NewSerializer(registry, serde.ValueSerde, &jsonschema.SerializerConfig{SerializerConfig: settings}))
		serializer, base = text, &text.BaseSerializer
	default:
		config := protobuf.NewSerializerConfig()
		config.AutoRegisterSchemas, config.UseLatestVersion = asked.Mode == "register", asked.Mode == "latest"
		binary := must(protobuf.NewSerializer(registry, serde.ValueSerde, config))
		message := messageType(asked).New().Interface()
		check(protojson.Unmarshal(asked.Record, message))
		serializer, base, record = binary, &binary.BaseSerializer, message
	}
	if asked.Place == "header" {
		base.SchemaIDSerializer = serde.HeaderSchemaIDSerializer
	}
	headers, value, err := serializer.SerializeWithHeaders(asked.Topic, record)
	result := written{value, map[string][]byte{}}
	for _, header := range headers {
		result.Headers[header.Key] = header.Value
	}
	return result, err
}

func read(registry schemaregistry.Client, asked request) (any, error) {
	var headers []kafka.Header
	for name, value := range asked.Headers {
		headers = append(headers, kafka.Header{Key: name, Value: value})
	}
	var deserializer serde.Deserializer
	switch asked.Format {
	case "AVRO":
		deserializer = must(avrov2.NewDeserializer(registry, serde.ValueSerde, avrov2.NewDeserializerConfig()))
	case "JSON":
		deserializer = must(jsonschema.NewDeserializer(registry, serde.ValueSerde, jsonschema.NewDeserializerConfig()))
	default:
		binary := must(protobuf.NewDeserializer(registry, serde.ValueSerde, protobuf.NewDeserializerConfig()))
		check(binary.ProtoRegistry.RegisterMessage(messageType(asked)))
		message, err := binary.DeserializeWithHeaders(asked.Topic, headers, asked.Value)
		if err != nil {
			return nil, err
		}
		return json.RawMessage(must(protojson.Marshal(message.(proto.Message)))), nil
	}
	record := &map[string]any{}
	return record, deserializer.DeserializeWithHeadersInto(asked.Topic, headers, asked.Value, record)
}

func messageType(asked request) protoreflect.MessageType {
	known := &protoregistry.Files{}
	check(known.RegisterFile(timestamppb.File_google_protobuf_timestamp_proto))
	for _, text := range asked.Files {
		file := &descriptorpb.FileDescriptorProto{}
		check(protojson.Unmarshal(text, file))
		check(known.RegisterFile(must(protodesc.NewFile(file, known))))
	}
	return must(dynamicpb.NewTypes(known).FindMessageByName(protoreflect.FullName(asked.Message)))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
