package main

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"net/http"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// The longest wait of SQS, which its users usually choose.
const waitMs = 20_000

func takes() {
	channel := must(must(amqp.Dial(*url)).Channel())
	keepPolling("WorkService/Take", func(number int) []byte {
		queue := fmt.Sprintf("empty-%d", number/consumersPerQueue)
		if number%consumersPerQueue == 0 {
			must(channel.QueueDeclare(queue, true, false, false, false, nil))
		}
		return message([]byte(queue), 3, waitMs)
	})
}

func fetches() {
	keepPolling("LogService/Fetch", func(number int) []byte {
		return message(message([]byte(*topic), 3, number%*partitions, 4, 1), 2, waitMs)
	})
}

// message encodes protobuf: the bytes of field 1, and pairs of a field's number and its integer.
func message(first []byte, pairs ...int) []byte {
	encoded := append(binary.AppendUvarint([]byte{1<<3 | 2}, uint64(len(first))), first...)
	for ; len(pairs) > 0; pairs = pairs[2:] {
		encoded = binary.AppendUvarint(append(encoded, byte(pairs[0]<<3)), uint64(pairs[1]))
	}
	return encoded
}

// keepPolling starts 500 clients per second, so that 10,000 of them are spread evenly over one wait.
func keepPolling(method string, request func(number int) []byte) {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	var client *http.Client
	began := time.Now()
	for number := range *count {
		if number%consumersPerConnection == 0 {
			client = &http.Client{Transport: &http.Transport{Protocols: &protocols, MaxConnsPerHost: 1}}
		}
		go poll(client, method, request(number))
		time.Sleep(time.Duration(number)*2*time.Millisecond - time.Since(began))
	}
	stay()
}

func poll(client *http.Client, method string, request []byte) {
	frame := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(request))), request...)
	for {
		began := time.Now()
		response := must(client.Post("http://"+*grpc+"/highwater.v1."+method, "application/grpc", bytes.NewReader(frame)))
		body := must(io.ReadAll(response.Body))
		// The error of a single partition is in the body, and ends the wait early.
		if took := time.Since(began); response.Trailer.Get("grpc-status") != "0" || took.Milliseconds() < waitMs/2 {
			log.Fatalf("%s ended after %v: %q", method, took, cmp.Or(response.Header.Get("grpc-message"), string(body)))
		}
	}
}
