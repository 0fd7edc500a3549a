// The driver for the client in Go. ../../README.md says what it reads and prints.
package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"highwater"
)

var errHandler = errors.New("the handler has failed")

// ErrTooLarge is also an ErrInvalidRequest, so it comes first.
var kinds = []struct {
	name  string
	cause error
}{
	{"Handler", errHandler},
	{"Unavailable", highwater.ErrUnavailable},
	{"NotFound", highwater.ErrNotFound},
	{"AlreadyExists", highwater.ErrAlreadyExists},
	{"TooLarge", highwater.ErrTooLarge},
	{"InvalidRequest", highwater.ErrInvalidRequest},
	{"Unauthenticated", highwater.ErrUnauthenticated},
	{"AccessDenied", highwater.ErrAccessDenied},
	{"KeyChanged", highwater.ErrKeyChanged},
	{"OffsetOutOfRange", highwater.ErrOffsetOutOfRange},
	{"RecordsLost", highwater.ErrRecordsLost},
	{"Fenced", highwater.ErrFenced},
	{"TransactionAborted", highwater.ErrTransactionAborted},
	{"Unsupported", highwater.ErrUnsupported},
	{"InvalidProfile", highwater.ErrInvalidProfile},
	{"Closed", highwater.ErrClosed},
}

var roles = map[string]func(ctx context.Context, log *highwater.Client, arguments []string) error{
	"write": write, "send": send, "read": read, "consume": consume, "copy": copyPages,
	"count": count, "watch": watch, "put": put, "burst": burst, "work": work,
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	_, compress := os.LookupEnv("DRIVER_COMPRESS")
	log, err := highwater.Connect(ctx, highwater.Options{Rack: os.Getenv("DRIVER_RACK"), Compress: compress})
	if err == nil {
		err = cmp.Or(roles[os.Args[1]](ctx, log, os.Args[2:]), log.Close())
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		fmt.Println("error", kindOf(err), err)
		os.Exit(1)
	}
}

func write(ctx context.Context, log *highwater.Client, arguments []string) error {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	// Each line waits for the one before it with its key.
	newest := map[string]chan struct{}{}
	for key, value := range lines() {
		before, done := newest[key], make(chan struct{})
		newest[key] = done
		tasks.Go(func() {
			defer close(done)
			if before != nil {
				<-before
			}
			if rest, isCancelled := strings.CutPrefix(value, "!"); isCancelled {
				brief, cancel := context.WithTimeout(ctx, time.Millisecond)
				defer cancel()
				_, _ = log.Write(brief, arguments[0], recordOf(key, rest))
				fmt.Println("cancelled", key, rest)
			} else if place, err := log.Write(ctx, arguments[0], recordOf(key, value)); err != nil {
				fmt.Println("failed", key, value, kindOf(err))
			} else {
				fmt.Println("acked", key, value, place.Partition, place.Offset)
			}
		})
	}
	return nil
}

func send(ctx context.Context, log *highwater.Client, arguments []string) error {
	for key, value := range lines() {
		if err := log.Send(ctx, arguments[0], recordOf(key, value)); err != nil {
			return err
		}
	}
	if err := log.Flush(ctx); err != nil {
		return err
	}
	fmt.Println("flushed")
	return nil
}

func read(ctx context.Context, log *highwater.Client, arguments []string) error {
	start := highwater.AtOffset(int64(number(arguments[1])))
	return printAll("record", log.Read(ctx, arguments[0], highwater.ReadOptions{Start: start}))
}

func consume(ctx context.Context, log *highwater.Client, arguments []string) error {
	options := highwater.ConsumerOptions{Topics: arguments[:1], Group: arguments[1], Lease: duration(arguments[2])}
	return log.Consumer(options).Run(ctx, func(_ context.Context, record highwater.Record) error {
		if len(arguments) > 4 && string(record.Value) == arguments[4] {
			return errHandler
		}
		time.Sleep(duration(arguments[3]))
		fmt.Println("processed", wordsOf(record))
		return nil
	})
}

func copyPages(ctx context.Context, log *highwater.Client, arguments []string) error {
	target, group, transactions := arguments[1], arguments[2], 0
	consumer := log.Consumer(highwater.ConsumerOptions{Topics: arguments[:1], Group: group, InstanceID: group})
	options := highwater.TransactionOptions{ID: group, Consumer: consumer}
	return consumer.RunPages(ctx, func(ctx context.Context, page []highwater.Record) error {
		err := log.Transact(ctx, options, func(transaction *highwater.Transaction) error {
			for _, record := range page {
				copied := highwater.NewRecord{Key: record.Key, Value: record.Value}
				if err := transaction.Send(ctx, target, copied); err != nil {
					return err
				}
			}
			if transactions++; transactions == 2 {
				return cmp.Or(transaction.Flush(ctx), errHandler)
			}
			return nil
		})
		switch {
		case err == nil:
			fmt.Println("copied", len(page))
		case errors.Is(err, errHandler) || errors.Is(err, highwater.ErrTransactionAborted):
			fmt.Println("aborted")
		default:
			return err
		}
		return nil
	})
}

func count(ctx context.Context, log *highwater.Client, arguments []string) error {
	for key, value := range lines() {
		if value == "erase" {
			if err := log.Erase(ctx, arguments[0], key); err != nil {
				return err
			}
		}
		history, err := log.History(ctx, arguments[0], key)
		for err == nil {
			_, err = log.Append(ctx, history, recordOf(key, strconv.Itoa(len(history.Records))))
			if !errors.Is(err, highwater.ErrKeyChanged) {
				break
			}
			history, err = log.Refresh(ctx, history)
		}
		if err != nil {
			return err
		}
		fmt.Println("counted", key, len(history.Records))
	}
	return nil
}

func watch(ctx context.Context, log *highwater.Client, arguments []string) error {
	var keys []string
	for key := range number(arguments[1]) {
		keys = append(keys, strconv.Itoa(key))
	}
	go write(ctx, log, arguments)
	return printAll("changed", log.Watch(ctx, arguments[0], keys, highwater.WatchOptions{}))
}

func put(ctx context.Context, log *highwater.Client, arguments []string) error {
	for _, value := range lines() {
		if err := log.Put(ctx, arguments[0], highwater.NewMessage{Body: []byte(value)}); err != nil {
			return err
		}
		fmt.Println("put", value)
	}
	return nil
}

func burst(ctx context.Context, log *highwater.Client, arguments []string) error {
	var puts sync.WaitGroup
	defer puts.Wait()
	for key, value := range lines() {
		puts.Go(func() {
			if err := log.Put(ctx, arguments[0], highwater.NewMessage{Body: recordOf(key, value).Value}); err != nil {
				fmt.Println("failed", value, kindOf(err))
			} else {
				fmt.Println("put", value)
			}
		})
	}
	return nil
}

func work(ctx context.Context, log *highwater.Client, arguments []string) error {
	options := highwater.WorkOptions{Attempts: 2, Lease: duration(arguments[1])}
	return log.Work(ctx, arguments[0], options, func(_ context.Context, message highwater.Message) error {
		body := string(message.Body)
		if body == "poison" {
			return fmt.Errorf("%w: it is poison", highwater.ErrReject)
		}
		if body == "bad" || body == "flaky" && message.Attempt == 1 {
			return errHandler
		}
		time.Sleep(duration(arguments[2]))
		fmt.Println("worked", body)
		return nil
	})
}

func lines() iter.Seq2[string, string] {
	return func(yield func(key, value string) bool) {
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			if key, value, _ := strings.Cut(input.Text(), " "); !yield(key, value) {
				return
			}
		}
	}
}

func printAll(kind string, records iter.Seq2[highwater.Record, error]) error {
	for record, err := range records {
		if err != nil {
			return err
		}
		fmt.Println(kind, wordsOf(record))
	}
	return nil
}

func recordOf(key, value string) highwater.NewRecord {
	if size, isLarge := strings.CutPrefix(value, "*"); isLarge {
		return highwater.NewRecord{Key: []byte(key), Value: bytes.Repeat([]byte("x"), number(size))}
	}
	return highwater.NewRecord{Key: []byte(key), Value: []byte(value)}
}

func wordsOf(record highwater.Record) string {
	if len(record.Value) > 1000 {
		return fmt.Sprintf("%s *%d", record.Key, len(record.Value))
	}
	return fmt.Sprintf("%s %s", record.Key, record.Value)
}

func kindOf(err error) string {
	for _, kind := range kinds {
		if errors.Is(err, kind.cause) {
			return kind.name
		}
	}
	return "HighwaterError"
}

func number(word string) int {
	parsed, err := strconv.Atoi(word)
	if err != nil {
		panic(err)
	}
	return parsed
}

func duration(milliseconds string) time.Duration {
	return time.Duration(number(milliseconds)) * time.Millisecond
}
