package main

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"highwater"
)

type packageClient struct{ log *highwater.Client }

func connectWithPackage() packageClient {
	return packageClient{must(highwater.Connect(context.Background(), highwater.Options{Servers: *grpcServers}))}
}

func (c packageClient) send(key, value []byte) {
	check(c.log.Send(context.Background(), *topic, highwater.NewRecord{Key: key, Value: value}))
}

func (c packageClient) flush() { check(c.log.Flush(context.Background())) }

func (c packageClient) consume(ctx context.Context, handle func([]byte)) {
	consumer := c.log.Consumer(highwater.ConsumerOptions{Group: *topic, Topics: []string{*topic}})
	check(consumer.Run(ctx, func(_ context.Context, record highwater.Record) error {
		handle(record.Value)
		return nil
	}))
}

type franzClient struct{ producer *kgo.Client }

func newFranz(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(*brokers, ",")...))...))
}

func connectWithFranz() client {
	if *rate > 0 {
		return franzClient{newFranz(kgo.ProducerLinger(0))}
	}
	return franzClient{newFranz()}
}

func (c franzClient) send(key, value []byte) {
	record := &kgo.Record{Topic: *topic, Key: key, Value: value}
	c.producer.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
}

func (c franzClient) flush() { check(c.producer.Flush(context.Background())) }

func (franzClient) consume(ctx context.Context, handle func([]byte)) {
	consumer := newFranz(kgo.ConsumerGroup(*topic), kgo.ConsumeTopics(*topic))
	defer consumer.Close()
	for ctx.Err() == nil {
		consumer.PollFetches(ctx).EachRecord(func(record *kgo.Record) { handle(record.Value) })
	}
}
