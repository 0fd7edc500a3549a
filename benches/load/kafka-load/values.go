package main

import (
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
)

// Far more than LZ4's window of 64 KiB, so that few values repeat within it. Small enough for the CPU's cache.
const poolBytes = 1 << 20

// values returns a source of values. Their content matters, because Highwater's journal compresses while the disk is slow.
// Values of JSON are cut from a pool, so that making them costs the client next to nothing.
func values(content string, size int) func() []byte {
	if content == "random" {
		return randomValues(size)
	}
	if content != "json" {
		log.Fatalf("-content must be json or random, not %q", content)
	}
	var pool []byte
	for len(pool) < poolBytes+size {
		pool = appendOrder(pool)
	}
	position := 0
	return func() []byte {
		position = (position + size) % poolBytes
		return slices.Clone(pool[position:][:size])
	}
}

// randomValues never repeats a value. With many partitions, values from a pool would recur within a batch, and compress.
func randomValues(size int) func() []byte {
	source := rand.NewChaCha8([32]byte(fmt.Appendf(nil, "%032x", rand.Uint64())))
	return func() []byte {
		value := make([]byte, size)
		source.Read(value)
		return value
	}
}

func appendOrder(text []byte) []byte {
	oneOf := func(words ...string) string { return words[rand.IntN(len(words))] }
	text = fmt.Appendf(text, `{"order_id":"%016x","customer_id":%d,"created_at":"2026-03-14T09:26:%02d.%03dZ","status":%q,`+
		`"shipping":{"country":%q,"postal_code":"%05d","method":%q},"items":[`,
		rand.Uint64(), rand.IntN(1e7), rand.IntN(60), rand.IntN(1000), oneOf("created", "paid", "shipped", "cancelled"),
		oneOf("DE", "FR", "US", "BR", "JP"), rand.IntN(1e5), oneOf("standard", "express", "pickup"))
	for range 1 + rand.IntN(5) {
		text = fmt.Appendf(text, `{"product_id":%d,"category":%q,"quantity":%d,"unit_price":%.2f,"currency":"EUR"},`,
			rand.IntN(1e5), oneOf("books", "garden", "electronics", "clothing"), 1+rand.IntN(3), 200*rand.Float64())
	}
	return append(text[:len(text)-1], "]}"...)
}
