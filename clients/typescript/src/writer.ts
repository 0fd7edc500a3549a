// Collects records into requests, and writes each once.
//
// A topic has one request in flight, so its records are stored in the order of their calls. Those that arrive meanwhile
// form the next request. Only the writer has the token: a caller that gives up cannot leave it half used.

import { setImmediate } from "node:timers/promises";
import { Closed, HighwaterError, InvalidRequest, NotFound, Unavailable } from "./errors.js";
import type { Nodes } from "./nodes.js";
import type { Written } from "./records.js";
import { RecordService, type TransactionHandle, type WriteResponse } from "./v1.js";
import { abortable, shareEventLoop } from "./waiting.js";

// A node splits a partition's records into at most five batches, of 1 MiB by default.
const BATCH_BYTES_MAX = 4_000_000;
// Unless it can, they must not exceed a topic's default `max.message.bytes` together.
const UNSPLIT_BYTES_MAX = 500_000;
// A batch has one deadline, so it takes no record that would lose more than this part of its timeout.
const BATCH_AGE_MAX = 0.02;
const WAITING_BYTES_MAX = 32 << 20;
// What a waiting record takes besides its content.
const RECORD_BYTES = 200;

interface Entry {
    record: Buffer;
    bytes: number;
    /** Absent for a record of `send`. */
    caller?: { resolve(place: Written): void; reject(error: unknown): void };
}

class Batch {
    readonly entries = new Set<Entry>();
    readonly began = performance.now();
    bytes = 0;
    isSent = false;
}

class Topic {
    token = "";
    maySplit = false;
    /** The last batch that is not sent yet. */
    newest?: Batch;
    /** Resolves when all batches so far are stored or have failed. */
    done = Promise.resolve();

    constructor(readonly name: string) {}
}

export class Writer {
    readonly #nodes: Nodes;
    readonly #transaction?: TransactionHandle;
    readonly #topics = new Map<string, Topic>();
    readonly #closing = new AbortController();
    #hasEnded = false;
    #batchBytesMax = UNSPLIT_BYTES_MAX;
    #bytes = 0;
    /** The calls of `send` that wait for room. */
    readonly #blocked = new Set<() => void>();
    #failure?: unknown;

    constructor(nodes: Nodes, transaction?: TransactionHandle) {
        this.#nodes = nodes;
        this.#transaction = transaction;
    }

    get isUsed(): boolean {
        return this.#topics.size > 0;
    }

    async write(topic: string, record: Buffer, signal?: AbortSignal): Promise<Written> {
        signal?.throwIfAborted();
        let withdraw: (() => void) | undefined;
        const stored = new Promise<Written>(
            (resolve, reject) => (withdraw = this.#add(topic, record, { resolve, reject })),
        );
        try {
            return await abortable(stored, signal);
        } catch (error) {
            withdraw?.();
            throw error;
        }
    }

    /** Waits after it has added the record, which is in memory anyway. So records keep the order of their calls. */
    async send(topic: string, record: Buffer, signal?: AbortSignal): Promise<void> {
        signal?.throwIfAborted();
        this.#throwFailure();
        const withdraw = this.#add(topic, record);
        if (this.#bytes < WAITING_BYTES_MAX) return shareEventLoop();
        let wake!: () => void;
        try {
            await abortable(new Promise<void>((resolve) => this.#blocked.add((wake = resolve))), signal);
        } catch (error) {
            withdraw();
            throw error;
        } finally {
            this.#blocked.delete(wake);
        }
    }

    async flush(signal?: AbortSignal): Promise<void> {
        await abortable(Promise.all([...this.#topics.values()].map((topic) => topic.done)), signal);
        this.#throwFailure();
    }

    /** Takes no more records, and waits for the earlier ones. */
    finish(signal?: AbortSignal): Promise<void> {
        this.#hasEnded = true;
        return this.flush(signal);
    }

    /** Gives up the records that are not stored yet. */
    close(): void {
        this.#hasEnded = true;
        this.#closing.abort(new Unavailable("the client or the transaction has ended during the write", "CANCELLED"));
    }

    /** Reports the first failure that no caller has waited for. In a transaction, every failure lasts. */
    #throwFailure(): void {
        const failure = this.#failure;
        if (!this.#transaction) this.#failure = undefined;
        if (failure) throw failure;
    }

    /** Returns a function that takes the record back, unless it is on its way or a part of a transaction. */
    #add(name: string, record: Buffer, caller?: Entry["caller"]): () => void {
        if (this.#hasEnded) throw new Closed(this.#transaction ? "the transaction has ended" : "the client is closed");
        const topic = this.#topics.get(name) ?? new Topic(name);
        this.#topics.set(name, topic);
        const entry = { record, bytes: RECORD_BYTES + record.length, caller };
        const batch = this.#batchFor(topic, entry.bytes);
        batch.entries.add(entry);
        this.#count(batch, entry.bytes);
        return () => {
            if (!batch.isSent && !this.#transaction && batch.entries.delete(entry)) this.#count(batch, -entry.bytes);
        };
    }

    #batchFor(topic: Topic, bytes: number): Batch {
        const last = topic.newest;
        const isYoung = last && performance.now() - last.began <= BATCH_AGE_MAX * this.#nodes.timeoutMs;
        if (isYoung && last.bytes + bytes <= this.#batchBytesMax) return last;
        const batch = (topic.newest = new Batch());
        topic.done = topic.done.then(async () => {
            // The callers of the previous batch, and all others in this turn of the event loop, can still join.
            await setImmediate();
            batch.isSent = true;
            if (topic.newest === batch) topic.newest = undefined;
            if (batch.entries.size) await this.#store(topic, [...batch.entries], batch.began + this.#nodes.timeoutMs);
            this.#count(batch, -batch.bytes);
        });
        return batch;
    }

    #count(batch: Batch, bytes: number): void {
        batch.bytes += bytes;
        this.#bytes += bytes;
        if (bytes < 0 && this.#bytes < WAITING_BYTES_MAX) for (const wake of this.#blocked) wake();
    }

    /** Never rejects: a failure goes to the callers. */
    async #store(topic: Topic, entries: Entry[], deadline: number): Promise<void> {
        try {
            const { token, partitions, offsets } = await this.#request(topic, entries, deadline);
            topic.token = token;
            entries.forEach(({ caller }, index) =>
                caller?.resolve({ partition: partitions[index], offset: offsets[index] }),
            );
        } catch (error) {
            // A node checks all records before it writes one. So the others need not fail with one that it refuses.
            const isRefused = (error instanceof InvalidRequest || error instanceof NotFound) && topic.token;
            if (isRefused && entries.length > 1 && !this.#transaction) {
                await this.#store(topic, entries.slice(0, entries.length >> 1), deadline);
                return this.#store(topic, entries.slice(entries.length >> 1), deadline);
            }
            // With the same token, the next records would pass for a repetition of these.
            topic.token = "";
            for (const { caller } of entries) caller?.reject(error);
            if (this.#transaction || entries.some(({ caller }) => !caller)) this.#failure ??= error;
        }
    }

    async #request(topic: Topic, entries: Entry[], deadline: number): Promise<WriteResponse> {
        const { signal } = this.#closing;
        if (signal.aborted) throw new Closed("the record was not written, because its client or transaction has ended");
        if (this.#transaction) this.#throwFailure();
        if (performance.now() >= deadline) {
            throw new Unavailable(
                "the record was not written, because earlier ones have used up its timeout",
                "DEADLINE_EXCEEDED",
            );
        }
        const { initWriter, write } = RecordService.method;
        const inTime = () => ({ timeoutMs: deadline - performance.now(), signal });
        const isNew = !topic.token;
        if (isNew) {
            const { token, canSplit } = await this.#nodes.call(initWriter, { topic: topic.name }, inTime());
            topic.token = token;
            topic.maySplit = canSplit;
            this.#batchBytesMax = canSplit ? BATCH_BYTES_MAX : UNSPLIT_BYTES_MAX;
        }
        const { name, token, maySplit } = topic;
        try {
            const request = { topic: name, token, maySplit, transaction: this.#transaction };
            return await this.#nodes.call(write, request, {
                ...inTime(),
                encoded: entries.map(({ record }) => record),
            });
        } catch (error) {
            const isCreatedAgain = error instanceof HighwaterError && error.code === "UNKNOWN_TOPIC_ID";
            if (!isCreatedAgain || isNew || this.#transaction) throw error;
            topic.token = "";
            return this.#request(topic, entries, deadline);
        }
    }
}
