// Finds the partition that a node will choose for a key: that of Kafka's Java client.

package highwater

import "encoding/binary"

func partitionForKey(key []byte, partitions int) uint32 {
	return (murmur2(key) & 0x7fffffff) % uint32(partitions)
}

// murmur2 has Kafka's seed. The node checks each result, because it hashes the key too.
func murmur2(data []byte) uint32 {
	const seed, factor = 0x9747b28c, 0x5bd1e995
	hash := seed ^ uint32(len(data))
	for ; len(data) >= 4; data = data[4:] {
		word := binary.LittleEndian.Uint32(data) * factor
		hash = (hash * factor) ^ ((word ^ word>>24) * factor)
	}
	if len(data) > 0 {
		for place, each := range data {
			hash ^= uint32(each) << (8 * place)
		}
		hash *= factor
	}
	hash = (hash ^ hash>>13) * factor
	return hash ^ hash>>15
}
