// Encodes and decodes the lists of records. The generic code of protobuf-es would take most of a client's time.

import { create, fromBinary, toBinary, type MessageShape } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import type { Headers, StoredRecord } from "./records.js";
import * as v1 from "./v1.js";

const NO_BYTES = new Uint8Array();
const RECORDS = v1.WriteRequestSchema.field.records.number;
const NEW = v1.NewRecordSchema.field;
const STORED = v1.StoredRecordSchema.field;

/** Returns a record as an element of the field `records` of a `WriteRequest`. */
export function encodeRecord(
    key: string | Uint8Array | null,
    value: string | Uint8Array | null,
    options: Pick<v1.NewRecord, "headers" | "partition" | "timestampMs">,
): Buffer {
    const isPlain = !options.headers.length && options.partition === undefined && options.timestampMs === undefined;
    const rest = isPlain ? NO_BYTES : toBinary(v1.NewRecordSchema, create(v1.NewRecordSchema, options));
    const keyBytes = key === null ? -1 : Buffer.byteLength(key);
    const valueBytes = value === null ? -1 : Buffer.byteLength(value);
    const recordBytes = fieldBytes(keyBytes) + fieldBytes(valueBytes) + rest.length;
    const encoded = Buffer.allocUnsafe(fieldBytes(recordBytes));
    let end = putHead(encoded, 0, RECORDS, recordBytes);
    if (key !== null) end = putContent(encoded, putHead(encoded, end, NEW.key.number, keyBytes), key);
    if (value !== null) end = putContent(encoded, putHead(encoded, end, NEW.value.number, valueBytes), value);
    encoded.set(rest, end);
    return encoded;
}

/** A length of -1 stands for an absent field. */
function fieldBytes(length: number): number {
    return length < 0 ? 0 : 1 + Math.ceil((32 - Math.clz32(length | 1)) / 7) + length;
}

/** Writes the tag and the length of a field whose number is below 16, and returns the position after them. */
function putHead(target: Buffer, position: number, field: number, length: number): number {
    target[position++] = (field << 3) | WireType.LengthDelimited;
    for (; length > 0x7f; length >>>= 7) target[position++] = (length & 0x7f) | 0x80;
    target[position++] = length;
    return position;
}

function putContent(target: Buffer, position: number, content: string | Uint8Array): number {
    if (typeof content === "string") return position + target.write(content, position);
    target.set(content, position);
    return position + content.length;
}

/** The records of a response, and the response without them. */
export interface Decoded<Response> {
    /** Decodes them, which a caller can put off until it has asked for the next page. */
    records(): StoredRecord[];
    response: Response;
}

/** Keys and values share the memory of `bytes`. */
export function decodePage<Schema extends typeof v1.PollResponseSchema | typeof v1.ReadResponseSchema>(
    schema: Schema,
    bytes: Buffer,
): Decoded<MessageShape<Schema>> {
    const reader = new RecordReader(bytes);
    const recordStarts: number[] = [];
    const otherFields: Buffer[] = [];
    while (reader.pos < reader.len) {
        const start = reader.pos;
        const tag = reader.uint32();
        const isRecord = tag >>> 3 === schema.field.records.number;
        if (isRecord) recordStarts.push(reader.pos);
        reader.skip(tag & 7, tag >>> 3);
        if (!isRecord) otherFields.push(bytes.subarray(start, reader.pos));
    }
    return {
        records: () => recordStarts.map((start) => reader.recordAt(start)),
        response: fromBinary<Schema>(schema, Buffer.concat(otherFields)),
    };
}

class RecordReader extends BinaryReader {
    readonly #bytes: Buffer;
    /** Nearly all records have the topic of the one before, whose name is at `start`. */
    #topic = { name: "", start: 0, length: 0 };

    constructor(bytes: Buffer) {
        super(bytes);
        this.#bytes = bytes;
    }

    recordAt(start: number): StoredRecord {
        this.pos = start;
        const headers: Headers = [];
        const record: StoredRecord = {
            topic: "",
            partition: 0,
            offset: 0n,
            key: null,
            value: null,
            headers,
            timestampMs: null,
        };
        for (const end = this.uint32() + this.pos; this.pos < end;) {
            const tag = this.uint32();
            switch (tag >>> 3) {
                case STORED.key.number:
                    record.key = this.bytes() as Buffer;
                    break;
                case STORED.value.number:
                    record.value = this.bytes() as Buffer;
                    break;
                case STORED.headers.number: {
                    const { key, value } = fromBinary(v1.HeaderSchema, this.bytes());
                    headers.push([key, (value as Buffer | undefined) ?? null]);
                    break;
                }
                case STORED.timestampMs.number:
                    record.timestampMs = Number(this.#integer());
                    break;
                case STORED.offset.number:
                    record.offset = BigInt(this.#integer());
                    break;
                case STORED.partition.number:
                    record.partition = this.uint32();
                    break;
                case STORED.topic.number:
                    record.topic = this.#topicName();
                    break;
                default:
                    this.skip(tag & 7, tag >>> 3);
            }
        }
        return record;
    }

    /** Up to seven bytes fit a number, which is several times quicker to build than a bigint. */
    #integer(): number | bigint | string {
        let value = 0;
        for (let place = 0, factor = 1; place < 7; place++, factor *= 0x80) {
            const byte = this.#bytes[this.pos + place];
            value += (byte & 0x7f) * factor;
            if (byte < 0x80) {
                this.pos += place + 1;
                return value;
            }
        }
        return this.int64();
    }

    #topicName(): string {
        const length = this.uint32();
        const start = this.pos;
        this.pos += length;
        let isSame = length === this.#topic.length;
        for (let place = 0; isSame && place < length; place++) {
            isSame = this.#bytes[start + place] === this.#bytes[this.#topic.start + place];
        }
        if (!isSame) this.#topic = { name: this.#bytes.toString("utf8", start, this.pos), start, length };
        return this.#topic.name;
    }
}
