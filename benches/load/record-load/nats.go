package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A publisher keeps each key in a subject. It loads them with direct gets, which need no consumer, and which any
// replica answers. A follower's answer can be stale: the write then fails, and counts as an attempt.
type publisher struct {
	server  jetstream.JetStream
	answers *nats.Subscription
}

func connectToNats(ctx context.Context) (clients []client) {
	var servers []jetstream.JetStream
	for address := range strings.SplitSeq(*natsServers, ",") {
		servers = append(servers, must(jetstream.New(must(nats.Connect(address)))))
	}
	if flag.Arg(0) == "fill" {
		must(servers[0].CreateStream(ctx, jetstream.StreamConfig{
			Name: *topic, Subjects: []string{subject("*")}, Storage: jetstream.FileStorage, Replicas: len(servers),
			AllowDirect: true,
		}))
	}
	for worker := range *workers {
		server := servers[worker%len(servers)]
		clients = append(clients, &publisher{server, must(server.Conn().SubscribeSync(nats.NewInbox()))})
	}
	return clients
}

func (p *publisher) write(ctx context.Context, keys []string, values [][]byte) {
	acknowledgements := make([]jetstream.PubAckFuture, len(keys))
	stall := jetstream.WithStallWait(patience)
	for place, key := range keys {
		acknowledgements[place] = must(p.server.PublishAsync(subject(key), values[place], stall))
	}
	for _, acknowledgement := range acknowledgements {
		select {
		case <-acknowledgement.Ok():
		case err := <-acknowledgement.Err():
			log.Fatal(err)
		case <-ctx.Done():
			log.Fatal(ctx.Err())
		}
	}
}

// load sends one request. A history comes as one message for each event, followed by the status 204.
func (p *publisher) load(ctx context.Context, key string) (values [][]byte, position uint64) {
	api, request := "$JS.API.DIRECT.GET."+*topic, []byte(nil)
	if *onlyLatest {
		api += "." + subject(key)
	} else {
		request = fmt.Appendf(nil, `{"seq":1,"next_by_subj":%q,"batch":%d}`, subject(key), math.MaxInt32)
	}
	check(p.server.Conn().PublishRequest(api, p.answers.Subject, request))
	for !*onlyLatest || len(values) == 0 {
		answer := must(p.answers.NextMsgWithContext(ctx))
		if status := answer.Header.Get("Status"); status == "204" {
			break
		} else if status != "" {
			log.Fatalf("loading %s failed: %s %s", key, status, answer.Header.Get("Description"))
		}
		values = append(values, answer.Data)
		position = must(strconv.ParseUint(answer.Header.Get(nats.JSSequence), 10, 64))
	}
	return values, position
}

func (p *publisher) writeIfUnchanged(ctx context.Context, key string, value []byte, position uint64) bool {
	_, err := p.server.Publish(ctx, subject(key), value, jetstream.WithExpectLastSequencePerSubject(position))
	if refusal, isRefused := errors.AsType[*jetstream.APIError](err); isRefused {
		switch refusal.ErrorCode {
		case jetstream.JSErrCodeStreamWrongLastSequence, jetstream.JSErrCodeStreamWrongLastSequenceConstant:
			return false
		}
	}
	check(err)
	return true
}

func subject(key string) string {
	return *topic + "." + key
}
