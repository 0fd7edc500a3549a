package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// As much as the default backlog, so that no value recurs within a batch.
const avroPoolBytes = 16 << 20

// measureAvro writes orders as fast as possible. Nobody reads them, so a check of each record weighs as much as it can.
func measureAvro(ctx context.Context) {
	codec := kgo.NoCompression()
	if *lz4 {
		codec = kgo.Lz4Compression()
	}
	producer, orders := connect(kgo.ProducerBatchCompression(codec)), make([][]byte, avroPoolBytes / *size + 1)
	for place := range orders {
		orders[place] = avroOrder(uint32(*avroID), *size)
	}
	check(producer.ProduceSync(ctx, kgo.SliceRecord(orders[0])).FirstErr())
	began, records, acknowledged := time.Now(), 0, func(_ *kgo.Record, err error) { check(err) }
	for ; time.Since(began) < *duration; records++ {
		producer.Produce(ctx, kgo.KeySliceRecord(binary.AppendUvarint(nil, uint64(records)), orders[records%len(orders)]), acknowledged)
	}
	check(producer.Flush(ctx))
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{"records": records, "rate": float64(records) / time.Since(began).Seconds()}))
}

// avroOrder returns a framed value of the schema ORDER in reporting/schemas.py, with as many items as bring it nearest to size.
func avroOrder(schemaID uint32, size int) []byte {
	const itemBytes = 21
	// Go's signed varints are those of Avro.
	number := func(value []byte, below int64) []byte { return binary.AppendVarint(value, rand.Int64N(below)) }
	text := func(value []byte, words ...string) []byte {
		word := words[rand.IntN(len(words))]
		return append(binary.AppendVarint(value, int64(len(word))), word...)
	}
	value := binary.BigEndian.AppendUint32([]byte{0}, schemaID)
	value = text(value, fmt.Sprintf("%016x", rand.Uint64()))
	value = number(value, 1e7)
	value = binary.AppendVarint(value, time.Now().UnixMilli())
	value = number(value, 3)
	items := max((size-len(value)+itemBytes/2)/itemBytes, 1)
	value = binary.AppendVarint(value, int64(items))
	for range items {
		value = number(value, 1e5)
		value = text(value, "books", "garden", "electronics", "clothing")
		value = number(value, 4)
		value = binary.LittleEndian.AppendUint64(value, math.Float64bits(float64(rand.IntN(800))/4))
	}
	return append(value, 0)
}
