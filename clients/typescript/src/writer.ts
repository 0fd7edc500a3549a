// Collects records into requests, and writes each once.
//
// A topic has one request in flight, so its records are stored in the order of their calls. Those that arrive meanwhile
// form the next request. Only the writer has the token: a caller that gives up cannot leave it half used.
//
// If a node postpones a partition, its records are repeated on the side, and the topic's requests skip that partition.
// The skipped records are parked, and go to the front of the line once the repetition has ended.

import { setImmediate } from "node:timers/promises";
import { Closed, HighwaterError, InvalidRequest, NotFound, Unavailable } from "./errors.js";
import type { Nodes } from "./nodes.js";
import type { Written } from "./records.js";
import { RecordService, type ErrorDetail, type TransactionHandle, type WriteResponse } from "./v1.js";
import { abortable, shareEventLoop } from "./waiting.js";

// A node splits a partition's records into at most five batches, of 1 MiB by default.
const BATCH_BYTES_MAX = 4_000_000;
// Unless it can, they must not exceed a topic's default `max.message.bytes` together.
export const UNSPLIT_BYTES_MAX = 500_000;
// A batch has one deadline, so it takes no record that would lose more than this part of its timeout.
export const BATCH_AGE_MAX = 0.02;
const WAITING_BYTES_MAX = 32 << 20;
// What a waiting record takes besides its content.
export const RECORD_BYTES = 200;
// For how long a node may postpone the same records. After that, it may be the one that cannot reach their leader.
const POSTPONED_AT_ONE_NODE_MS = 5000;

const { initWriter, write } = RecordService.method;

interface Entry {
    record: Buffer;
    bytes: number;
    /** Absent for a record of `send`. */
    caller?: { resolve(place: Written): void; reject(error: unknown): void };
}

class Batch {
    readonly entries = new Set<Entry>();
    bytes = 0;
    isSent = false;

    constructor(readonly began: number) {}
}

class Topic {
    token = "";
    maySplit = false;
    readonly waiting: Batch[] = [];
    isDraining = false;
    readonly postponed = new Set<number>();
    /** By skipped partition. */
    readonly parked = new Map<number, Batch[]>();

    constructor(readonly name: string) {}
}

/** A `WriteRequest` without its records. */
interface Envelope {
    topic: string;
    token: string;
    transaction?: TransactionHandle;
    maySplit: boolean;
    mayPostpone: boolean;
    skippedPartitions: number[];
}

export class Writer {
    readonly #nodes: Nodes;
    readonly #transaction?: TransactionHandle;
    readonly #topics = new Map<string, Topic>();
    readonly #closing = new AbortController();
    #hasEnded = false;
    #batchBytesMax = UNSPLIT_BYTES_MAX;
    #bytes = 0;
    readonly #unfinished = new Set<Batch>();
    /** Resolved and replaced whenever a batch is finished. */
    #progress = Promise.withResolvers<void>();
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
        signal?.throwIfAborted();
        const now = performance.now();
        while (this.#unfinished.values().some(({ began }) => began <= now))
            await abortable(this.#progress.promise, signal);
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
        const batch = this.#append(topic.waiting, entry, performance.now());
        if (!topic.isDraining) void this.#drain(topic);
        return () => {
            if (!batch.isSent && !this.#transaction && batch.entries.delete(entry)) this.#count(batch, -entry.bytes);
        };
    }

    #append(line: Batch[], entry: Entry, began: number): Batch {
        let batch = line.at(-1);
        // An older record would hide from `flush` in a younger batch.
        const isYoung = batch && began >= batch.began && began - batch.began <= BATCH_AGE_MAX * this.#nodes.timeoutMs;
        if (!batch || !isYoung || batch.bytes + entry.bytes > this.#batchBytesMax)
            line.push((batch = this.#batchOf([], began)));
        batch.entries.add(entry);
        this.#count(batch, entry.bytes);
        return batch;
    }

    #batchOf(entries: Entry[], began: number): Batch {
        const batch = new Batch(began);
        this.#unfinished.add(batch);
        for (const entry of entries) {
            batch.entries.add(entry);
            this.#count(batch, entry.bytes);
        }
        return batch;
    }

    #finish(batch: Batch): void {
        this.#unfinished.delete(batch);
        this.#count(batch, -batch.bytes);
        this.#progress.resolve();
        this.#progress = Promise.withResolvers();
    }

    #fail(batch: Batch, error: unknown): void {
        for (const { caller } of batch.entries) {
            caller?.reject(error);
            if (this.#transaction || !caller) this.#failure ??= error;
        }
        this.#finish(batch);
    }

    #count(batch: Batch, bytes: number): void {
        batch.bytes += bytes;
        this.#bytes += bytes;
        if (bytes < 0 && this.#bytes < WAITING_BYTES_MAX) for (const wake of this.#blocked) wake();
    }

    /** Never rejects: a failure goes to the callers. */
    async #drain(topic: Topic): Promise<void> {
        topic.isDraining = true;
        for (;;) {
            // The callers of the previous batch, and all others in this turn of the event loop, can still join.
            await setImmediate();
            for (const [partition, batches] of topic.parked) {
                if (!topic.postponed.has(partition) && topic.parked.delete(partition))
                    topic.waiting.unshift(...batches);
            }
            const batch = topic.waiting.shift();
            if (!batch) break;
            batch.isSent = true;
            if (batch.entries.size) await this.#store(topic, batch);
            else this.#finish(batch);
        }
        topic.isDraining = false;
    }

    async #store(topic: Topic, batch: Batch): Promise<void> {
        const entries = [...batch.entries];
        try {
            const [envelope, response] = await this.#write(topic, batch);
            topic.token = response.token;
            for (const [place, partition] of topic.parked.size ? response.partitions.entries() : []) {
                const line = topic.parked.get(partition);
                if (line) this.#append(line, entries[place], batch.began);
            }
            const postponed = this.#confirm(batch, response);
            for (const { partition = 0 } of response.postponed) {
                topic.postponed.add(partition);
                topic.parked.set(partition, []);
            }
            if (postponed) void this.#repeatPostponed(topic, envelope, postponed, response.postponed);
        } catch (error) {
            // A node checks all records before it writes one. So the others need not fail with one that it refuses.
            const isRefused = (error instanceof InvalidRequest || error instanceof NotFound) && topic.token;
            if (isRefused && entries.length > 1 && !this.#transaction) {
                const halves = [entries.slice(0, entries.length >> 1), entries.slice(entries.length >> 1)];
                topic.waiting.unshift(...halves.map((half) => this.#batchOf(half, batch.began)));
                return this.#finish(batch);
            }
            // With the same token, the next records would pass for a repetition of these.
            topic.token = "";
            this.#fail(batch, error);
        }
    }

    /** Finishes a batch, and returns the records of it that are postponed. */
    #confirm(batch: Batch, { partitions, offsets, postponed }: WriteResponse): Batch | undefined {
        const [repeated, rest] = [new Set(postponed.map(({ partition }) => partition)), [] as Entry[]];
        let place = 0;
        for (const entry of batch.entries) {
            const [partition, offset] = [partitions[place], offsets[place++]];
            if (offset >= 0n) entry.caller?.resolve({ partition, offset });
            else if (repeated.has(partition)) rest.push(entry);
        }
        const part = rest.length ? this.#batchOf(rest, batch.began) : undefined;
        this.#finish(batch);
        return part;
    }

    /** Never rejects. */
    async #repeatPostponed(topic: Topic, envelope: Envelope, first: Batch, causes: ErrorDetail[]): Promise<void> {
        for (let batch: Batch | undefined = first, movedAt = performance.now(); batch;) {
            const [{ partition, message, code }] = causes;
            const earlier = causes;
            try {
                const response = await this.#call(envelope, batch);
                [batch, causes] = [this.#confirm(batch, response), response.postponed];
            } catch (error) {
                const what = `partition ${partition} of '${topic.name}' has not confirmed the record in time`;
                this.#fail(batch!, error instanceof Unavailable ? new Unavailable(`${what}: ${message}`, code) : error);
                [batch, causes] = [undefined, []];
            }
            for (const each of earlier) topic.postponed.delete(each.partition!);
            for (const each of causes) topic.postponed.add(each.partition!);
            if (!topic.isDraining) void this.#drain(topic);
            if (batch && performance.now() > movedAt + POSTPONED_AT_ONE_NODE_MS) {
                this.#nodes.tryAnother(`a write to '${topic.name}' is postponed: ${message}`, movedAt);
                movedAt = performance.now();
            }
        }
    }

    async #write(topic: Topic, batch: Batch): Promise<[Envelope, WriteResponse]> {
        if (this.#transaction) this.#throwFailure();
        const isNew = !topic.token;
        if (isNew) {
            const { token, canSplit } = await this.#nodes.call(initWriter, { topic: topic.name }, this.#inTime(batch));
            topic.token = token;
            topic.maySplit = canSplit;
            this.#batchBytesMax = canSplit ? BATCH_BYTES_MAX : UNSPLIT_BYTES_MAX;
        }
        const { name, token, maySplit, parked } = topic;
        const [transaction, skippedPartitions] = [this.#transaction, [...parked.keys()]];
        const envelope = {
            topic: name,
            token,
            transaction,
            maySplit,
            mayPostpone: maySplit && !transaction,
            skippedPartitions,
        };
        try {
            return [envelope, await this.#call(envelope, batch)];
        } catch (error) {
            const isCreatedAgain = error instanceof HighwaterError && error.code === "UNKNOWN_TOPIC_ID";
            if (!isCreatedAgain || isNew || this.#transaction) throw error;
            topic.token = "";
            return this.#write(topic, batch);
        }
    }

    #call(envelope: Envelope, batch: Batch): Promise<WriteResponse> {
        const encoded = Array.from(batch.entries, ({ record }) => record);
        return this.#nodes.call(write, envelope, { ...this.#inTime(batch), encoded });
    }

    #inTime({ began }: Batch): { timeoutMs: number; signal: AbortSignal } {
        const { signal } = this.#closing;
        if (signal.aborted) throw new Closed("the record was not written, because its client or transaction has ended");
        const timeoutMs = began + this.#nodes.timeoutMs - performance.now();
        if (timeoutMs > 0) return { timeoutMs, signal };
        throw new Unavailable(
            "the record was not written, because earlier ones have used up its timeout",
            "DEADLINE_EXCEEDED",
        );
    }
}
