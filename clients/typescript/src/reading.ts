// Reads without a group: a topic, the history of a key, or the changes of many keys.

import { setImmediate } from "node:timers/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { MESSAGE_BYTES_MAX } from "./connections.js";
import { fromDetail, Unavailable } from "./errors.js";
import { BACKLOG_PAGE_RECORDS } from "./member.js";
import type { Attempts, Nodes } from "./nodes.js";
import { isErasure, startPosition, type Start, type StoredRecord } from "./records.js";
import { RecordService, type ReadRequestSchema, type ReadResponse } from "./v1.js";
import { onAbort, shareEventLoop, type Abortable } from "./waiting.js";
import { decodePage, type Decoded } from "./wire.js";

const WAIT_MS = 2000;
// The abort of a transaction wakes no reader.
const HELD_BACK_WAIT_MS = 200;
// Hundreds of idle keys should cost the nodes little. A watcher notices a paused node only after this time.
const WATCH_WAIT_MS = 15_000;

type Request = MessageInitShape<typeof ReadRequestSchema>;

/** What to read of a topic. */
export interface ReadOptions {
    /** By default `"earliest"`. */
    start?: Start;
    /** From a `Page`. Replaces `start` and `partitions`. */
    cursor?: string;
    /** By default all. */
    partitions?: Iterable<number>;
    /** Whether the loop waits for new records at the end. */
    follow?: boolean;
    /** With `follow`, ends the loop. Otherwise the loop throws its reason, so that no part passes for the whole. */
    signal?: AbortSignal;
}

/** Records that were read together. */
export interface Page {
    records: StoredRecord[];
    /** Continues after these records, also in another process. */
    cursor: string;
}

/** The records of a key. Pass it to `append` as `ifUnchanged`. */
export interface History {
    readonly topic: string;
    readonly key: Buffer;
    /** Oldest first. */
    readonly records: readonly StoredRecord[];
    /** The newest value, or `null` if there is none. */
    readonly value: Buffer | null;
    /** The key has no newer record before this offset. */
    readonly nextOffset: bigint;
    /** Where `since` goes on. The result of `latest` has none, because its cursor would skip records. */
    readonly cursor?: string;
    /** Lets `append` notice that a restore has lost these records. */
    readonly version?: string;
}

/**
 * Fetches a page ahead of the caller. It begins that with the second one, because many callers want only the first.
 *
 * @internal
 */
export async function* pages(
    nodes: Nodes,
    topic: string,
    options: ReadOptions,
    maxRecords = 0,
): AsyncGenerator<Page, void> {
    const { start, cursor, partitions = [], follow, signal } = options;
    const request: Request = { topic, start: startPosition(start), cursor, partitions: [...partitions], maxRecords };
    const reading = new AbortController();
    const forget = onAbort([signal], (reason) => reading.abort(reason));
    const fetch = () => nextPage(nodes, request, { timeoutMs: follow ? Infinity : undefined, signal: reading.signal });
    let ahead: Promise<Decoded<ReadResponse>> | undefined;
    try {
        for (let isFirst = true, isLast = false; !isLast; isFirst = false) {
            signal?.throwIfAborted();
            const page = await (ahead ?? fetch());
            const { response } = page;
            isLast = response.isAtEnd && !follow;
            request.waitMs = follow ? WAIT_MS : 0;
            if (!isFirst && !isLast) {
                // The error of a page that nobody asks for is no unhandled rejection.
                (ahead = fetch()).catch(() => {});
                // gRPC sends the request in the event loop's next round.
                await setImmediate();
            }
            const records = page.records();
            if (records.length || isLast) yield { records, cursor: response.cursor };
        }
    } catch (error) {
        if (!(follow && signal?.aborted)) throw error;
    } finally {
        forget();
        reading.abort();
    }
}

/** @internal */
export async function* records(nodes: Nodes, topic: string, options: ReadOptions): AsyncGenerator<StoredRecord, void> {
    for await (const page of pages(nodes, topic, options, BACKLOG_PAGE_RECORDS)) {
        for (const record of page.records) {
            await shareEventLoop();
            if (options.follow && options.signal?.aborted) return;
            options.signal?.throwIfAborted();
            yield record;
        }
    }
}

/** @internal */
export async function history(
    nodes: Nodes,
    topic: string,
    key: Buffer,
    { onlyLatest, since, signal }: Abortable & { onlyLatest?: boolean; since?: History },
): Promise<History> {
    const request: Request = { topic, partitionOfKey: key, onlyKey: true, onlyLatest, cursor: since?.cursor };
    const found = since?.cursor ? [...since.records] : [];
    const deadline = performance.now() + nodes.timeoutMs;
    for (;;) {
        const { records, response } = await nextPage(nodes, request, { signal });
        for (const record of records()) {
            if (isErasure(record)) found.length = 0;
            else found.push(record);
        }
        // Acknowledged records behind an open transaction belong to the history too.
        if (response.isAtEnd && !response.heldBack) {
            const [nextOffset] = Object.values(response.nextOffsets);
            const end = { topic, key, value: found.at(-1)?.value ?? null, nextOffset, version: response.cursor };
            return onlyLatest
                ? { ...end, records: found.slice(-1) }
                : { ...end, records: found, cursor: response.cursor };
        }
        if (response.heldBack && performance.now() > deadline) {
            throw new Unavailable(
                `a record of the key in '${topic}' waits for an open transaction`,
                "DEADLINE_EXCEEDED",
            );
        }
        request.waitMs = response.heldBack ? HELD_BACK_WAIT_MS : 0;
    }
}

/** @internal */
export async function* watch(
    nodes: Nodes,
    topic: string,
    keys: Buffer[],
    { history, signal }: Abortable & { history?: boolean },
): AsyncGenerator<StoredRecord, void> {
    const watching = new AbortController();
    const forget = onAbort([signal, nodes.connections.closed], (reason) => watching.abort(reason));
    // A key is read again only after its records are handed out, so it has at most one page in memory.
    const answered: { request: Request; response: Promise<Decoded<ReadResponse>> }[] = [];
    let wake = () => {};
    const read = (request: Request) => {
        const response = nextPage(nodes, request, { timeoutMs: Infinity, signal: watching.signal });
        const announce = () => {
            answered.push({ request, response });
            wake();
        };
        response.then(announce, announce);
    };
    try {
        for (const key of keys)
            read({ topic, partitionOfKey: key, onlyKey: true, onlyLatest: !history, waitMs: WATCH_WAIT_MS });
        while (keys.length) {
            if (!answered.length) await new Promise<void>((resolve) => (wake = resolve));
            const { request, response } = answered.shift()!;
            for (const record of (await response).records()) {
                await shareEventLoop();
                watching.signal.throwIfAborted();
                yield record;
            }
            read(request);
        }
    } catch (error) {
        if (!signal?.aborted) throw error;
    } finally {
        forget();
        watching.abort();
    }
}

/** Moves the request's cursor. */
async function nextPage(nodes: Nodes, request: Request, attempts: Attempts): Promise<Decoded<ReadResponse>> {
    request.maxMessageBytes = MESSAGE_BYTES_MAX;
    const { read } = RecordService.method;
    const { records, response } = decodePage(read.output, await nodes.callForBytes(read, request, attempts));
    const lasting = response.errors.find(({ retriable }) => !retriable);
    if (lasting) throw fromDetail(lasting);
    request.cursor = response.cursor;
    return { records, response };
}
