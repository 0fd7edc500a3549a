// What programs write and read, and its conversion from and to the API's messages.

import { create } from "@bufbuild/protobuf";
import { view } from "./connections.js";
import * as v1 from "./v1.js";
import { encodeRecord } from "./wire.js";

/** A key or a value. Text is stored as UTF-8. Bytes are copied, so the caller can reuse them at once. */
export type Data = string | Uint8Array;
/** The headers to write. As pairs, they can repeat a name. */
export type NewHeaders = Readonly<Record<string, Data | null>> | Iterable<readonly [string, Data | null]>;
/** The headers of a record or a message, in order. */
export type Headers = [name: string, value: Buffer | null][];
/** Where reading begins in each partition: at one of its ends, at an offset, or at a time. */
export type Start = "earliest" | "latest" | bigint | Date;

/** All of a new record but its value. */
export interface RecordOptions {
    /** Records with the same key go to the same partition. */
    key?: Data | null;
    /** If OpenTelemetry is in use, `traceparent` is added, unless it is among them. */
    headers?: NewHeaders;
    /** By default, the node chooses it. */
    partition?: number;
    /** Milliseconds since the Unix epoch. By default, the time of the request. */
    timestampMs?: number;
}

/** Where a record is stored. */
export interface Written {
    partition: number;
    offset: bigint;
}

/** A record that was read. */
export interface StoredRecord extends Written {
    topic: string;
    key: Buffer | null;
    /** `null` is a tombstone. */
    value: Buffer | null;
    headers: Headers;
    /** Milliseconds since the Unix epoch. */
    timestampMs: number | null;
}

/** Returns whether a tombstone says that the older records of its key were erased. */
export function isErasure(record: StoredRecord): boolean {
    return record.value === null && record.headers.some(([name]) => name === "highwater-erased");
}

let tracing: typeof import("@opentelemetry/api") | undefined;

/** A program that lacks the optional package has no traces to pass on. @internal */
export async function loadTracing(): Promise<void> {
    try {
        tracing ??= await import("@opentelemetry/api");
    } catch {
        // It is not installed.
    }
}

/** Returns the headers of a record or a message as text, which OpenTelemetry's `propagation.extract` takes. */
export function textHeaders({ headers }: { headers: Headers }): Record<string, string> {
    return Object.fromEntries(headers.flatMap(([name, value]) => (value ? [[name, value.toString()]] : [])));
}

/** @internal */
export function encoded(data: Data): Buffer {
    return Buffer.from(checked(data));
}

function checked(data: Data): Data {
    if (typeof data === "string" || data instanceof Uint8Array) return data;
    throw new TypeError(`a key or a value must be a string or a Uint8Array, but is of type ${typeof data}`);
}

/** Returns an element of the field `records` of a `WriteRequest`. @internal */
export function newRecord(value: Data | null, { key, headers, partition, timestampMs }: RecordOptions): Buffer {
    if (partition !== undefined && partition >>> 0 !== partition) throw new RangeError(`${partition} is no partition`);
    if (!Number.isSafeInteger(timestampMs ?? 0)) throw new RangeError(`${timestampMs} is no time in milliseconds`);
    return encodeRecord(
        key === undefined || key === null ? null : checked(key),
        value === null ? null : checked(value),
        {
            headers: newHeaders(headers),
            partition,
            timestampMs: timestampMs === undefined ? undefined : BigInt(timestampMs),
        },
    );
}

/** Adds the current span, unless the caller passes one on. @internal */
export function newHeaders(headers: NewHeaders = []): v1.Header[] {
    const pairs = Symbol.iterator in headers ? [...headers] : Object.entries(headers);
    if (tracing && pairs.every(([name]) => name !== "traceparent")) {
        tracing.propagation.inject(tracing.context.active(), pairs, {
            set: (_, name, value) => pairs.push([name, value]),
        });
    }
    return pairs.map(([name, value]) =>
        create(v1.HeaderSchema, { key: String(name), value: value === null ? undefined : encoded(value) }),
    );
}

/** @internal */
export function headersOf(headers: v1.Header[]): Headers {
    return headers.map(({ key, value }) => [key, value ? view(value) : null]);
}

/** A number is refused, because it may be an offset that has lost precision, or a time. @internal */
export function startPosition(start: Start = "earliest"): Pick<v1.StartPosition, "position"> {
    if (start instanceof Date) return { position: { case: "timestampMs", value: BigInt(start.getTime()) } };
    if (typeof start === "bigint") return { position: { case: "offset", value: start } };
    if (start === "earliest") return { position: { case: "named", value: v1.NamedPosition.EARLIEST } };
    if (start === "latest") return { position: { case: "named", value: v1.NamedPosition.LATEST } };
    throw new TypeError(`start is ${start}, but must be "earliest", "latest", an offset as a bigint, or a Date`);
}
