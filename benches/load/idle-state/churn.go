package main

import (
	"context"
	"fmt"
	"log"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// A partition then reaches its limit of producers after ten minutes. They would expire only after a day.
	producersPerRound = 20
	lastingQueue      = "never-empty"
)

// churn makes one round per second.
func churn() {
	admin, began := kadm.NewClient(connect()), time.Now()
	for number := range *count {
		name := fmt.Sprintf("brief-%d-%d", run, number)
		useTopicAndGroup(admin, name)
		useQueues()
		concurrently(producersPerRound, func(int) {
			producer := connect()
			defer producer.Close()
			check(producer.ProduceSync(ctx, &kgo.Record{Topic: *topic, Value: make([]byte, 10_000)}).FirstErr())
		})
		time.Sleep(time.Duration(number+1)*time.Second - time.Since(began))
	}
}

func useTopicAndGroup(admin *kadm.Client, name string) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	must(admin.CreateTopic(ctx, 2, -1, nil, name))
	member := connect(kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), kgo.MetadataMinAge(100*time.Millisecond))
	check(member.ProduceSync(ctx, &kgo.Record{Topic: name}).FirstErr())
	check(member.PollFetches(ctx).Err())
	check(member.CommitUncommittedOffsets(ctx))
	member.Close()
	must(admin.DeleteGroup(ctx, name))
	must(admin.DeleteTopic(ctx, name))
}

func useQueues() {
	connection := must(amqp.Dial(*url))
	defer connection.Close()
	channel := must(connection.Channel())
	check(channel.Confirm(false))
	publish := func(exchange, key string) {
		if !must(channel.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{})).Wait() {
			log.Fatalf("a message for %s was refused", key)
		}
	}
	temporary := must(channel.QueueDeclare("", false, false, true, false, nil)).Name
	check(channel.QueueBind(temporary, temporary, "amq.direct", false, nil))
	publish("amq.direct", temporary)
	check((<-must(channel.Consume(temporary, "", false, false, false, false, nil))).Ack(false))

	waiting := must(channel.QueueDeclare(lastingQueue, true, false, false, false, nil)).Messages
	publish("", lastingQueue)
	if waiting > 10 {
		_, _, err := channel.Get(lastingQueue, true)
		check(err)
	}
}
