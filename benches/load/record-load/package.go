package main

import (
	"context"
	"errors"
	"strings"

	"highwater"
)

// An appender uses the Go package, which sends the calls of all its workers on one stream.
type appender struct {
	log    *highwater.Client
	loaded highwater.History
}

func connectWithPackage(ctx context.Context) (clients []client) {
	var logs []*highwater.Client
	for server := range strings.SplitSeq(*grpcServers, ",") {
		logs = append(logs, must(highwater.Connect(ctx, highwater.Options{Servers: server, NoDiscovery: true})))
	}
	for worker := range *workers {
		clients = append(clients, &appender{log: logs[worker%len(logs)]})
	}
	return clients
}

func (a *appender) write(context.Context, []string, [][]byte) {
	check(errors.New("-package is only for load and update"))
}

func (a *appender) load(ctx context.Context, key string) (values [][]byte, position uint64) {
	if *onlyLatest {
		a.loaded = must(a.log.Latest(ctx, *topic, key))
	} else {
		a.loaded = must(a.log.History(ctx, *topic, key))
	}
	for _, record := range a.loaded.Records {
		values = append(values, record.Value)
	}
	return values, uint64(a.loaded.NextOffset)
}

func (a *appender) writeIfUnchanged(ctx context.Context, _ string, value []byte, _ uint64) bool {
	_, err := a.log.Append(ctx, a.loaded, highwater.NewRecord{Value: value})
	if errors.Is(err, highwater.ErrKeyChanged) {
		return false
	}
	check(err)
	return true
}
