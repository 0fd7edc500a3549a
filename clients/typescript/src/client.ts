// The calls that a program makes, with their options and defaults. The other files have the rules.

import { create, toBinary, type DescMessage, type MessageInitShape, type MessageShape } from "@bufbuild/protobuf";
import { AlreadyExists, KeyChanged, NotFound } from "./errors.js";
import { Member, type ConsumeOptions, type Consumer } from "./member.js";
import { Nodes, type Method } from "./nodes.js";
import { Profile } from "./profile.js";
import { Putter } from "./puts.js";
import * as reading from "./reading.js";
import type { History, Page, ReadOptions } from "./reading.js";
import { encoded, loadTracing, newHeaders, newRecord } from "./records.js";
import type { Data, NewHeaders, RecordOptions, StoredRecord, Written } from "./records.js";
import { TransactionalId } from "./transactions.js";
import { AdminService, NewQueueMessageSchema, RecordService } from "./v1.js";
import { abortable, type Abortable } from "./waiting.js";
import { Worker, type Message, type WorkOptions } from "./worker.js";
import { Writer } from "./writer.js";

// Administrative calls can take a while, and a repeated one may fail because the first has succeeded.
const SLOW_ATTEMPT_MS = 30_000;

/** Where the cluster is, and how long the client waits for it. */
export interface ConnectOptions extends Abortable {
    /** Addresses as `HOST:PORT`. By default `HIGHWATER_SERVER`, those of the profile, or `127.0.0.1:7400`. */
    servers?: string | readonly string[];
    /** A file with addresses, certificates and a login. By default `HIGHWATER_PROFILE`. */
    profile?: string;
    /** How long a call is repeated, at one node after another. By default two minutes. Loops wait for any time. */
    timeoutMs?: number;
    /** How long `connect` waits for a node. By default 15 seconds. */
    connectTimeoutMs?: number;
    /** By default, the client also uses the cluster's other nodes. Set `false` to use only a proxy. */
    discover?: boolean;
    /** The zone of this process, as in the nodes' `node.rack`. The client prefers a node there, and reads its replicas. */
    rack?: string;
    /** Sends large requests with gzip. That takes several times as much CPU time, and does not change what is stored. */
    compress?: boolean;
    /** Gets the warnings, which otherwise go to standard error. It must not throw. */
    onWarning?: (message: string) => void;
}

/** What a transaction commits besides its writes, and how long it may take. */
export interface TransactionOptions {
    /** The transaction also commits the records that this loop has handed out. After an abort, they come again. */
    consumer?: Consumer;
    /** The time after which the cluster aborts it. By default a minute, and the same for all transactions of an id. */
    timeoutMs?: number;
    /** Aborts the transaction when its block ends. If the commit has begun by then, it may still take effect. */
    signal?: AbortSignal;
}

/** All of a queue's new message but its body. */
export interface PutOptions extends Abortable {
    headers?: NewHeaders;
    /** An ordered queue delivers the messages of one key one at a time. */
    key?: string;
    /** Up to 255. A queue with priorities delivers the highest first. */
    priority?: number;
    /** The time until workers can get the message. */
    delayMs?: number;
    /** By default `/`. */
    virtualHost?: string;
}

/** The settings of a new topic. Those that are absent get the cluster's defaults. */
export interface TopicOptions extends Abortable {
    partitions?: number;
    replicationFactor?: number;
    /** For example `{ keyed: true }`. */
    config?: Readonly<Record<string, string | number | bigint | boolean>>;
}

/** Connects to a cluster, and fails unless a node answers. Close the client, so that no record of `send` is lost. */
export async function connect(options: ConnectOptions = {}): Promise<Client> {
    const { servers, profile, timeoutMs = 120_000, connectTimeoutMs = 15_000, discover = true, signal } = options;
    if (!(timeoutMs > 0 && connectTimeoutMs > 0))
        throw new RangeError("timeoutMs and connectTimeoutMs must be above 0");
    const warn = options.onWarning ?? ((message) => console.warn(`highwater-client: ${message}`));
    const nodes = new Nodes(
        new Profile(servers, profile),
        timeoutMs,
        warn,
        options.rack ?? "",
        options.compress ?? false,
    );
    try {
        await loadTracing();
        await nodes.open(discover, { timeoutMs: connectTimeoutMs, signal });
        return new Client(nodes);
    } catch (error) {
        nodes.close();
        throw error;
    }
}

/** The writes of a client or of a transaction. If one fails in a transaction, the transaction is aborted. */
export class Writes {
    readonly #writer: Writer;

    /** @internal */
    constructor(writer: Writer) {
        this.#writer = writer;
    }

    /**
     * Writes a record once, and resolves when it is durable. A value of `null` is a tombstone.
     *
     * Concurrent writes share a request. A partition gets its records in the order of the calls. After an abort or
     * `Unavailable`, the record may still be stored.
     */
    async write(topic: string, value: Data | null, options: RecordOptions & Abortable = {}): Promise<Written> {
        return this.#writer.write(topic, newRecord(value, options), options.signal);
    }

    /**
     * Like `write`, but waits only while 32 MiB of records are not stored yet. Await it, so that this limit holds.
     *
     * If the record cannot be stored, the next `flush` or `close` throws its error. So does the next `send`, which then
     * does not take its own record.
     */
    async send(topic: string, value: Data | null, options: RecordOptions & Abortable = {}): Promise<void> {
        return this.#writer.send(topic, newRecord(value, options), options.signal);
    }

    /** Waits until all earlier records are stored. */
    flush({ signal }: Abortable = {}): Promise<void> {
        return this.#writer.flush(signal);
    }
}

/** A connection to a cluster, which the whole program can share. Get one from `connect`. */
export class Client extends Writes {
    readonly #nodes: Nodes;
    readonly #writer: Writer;
    readonly #members = new Set<Member>();
    readonly #transactionalIds = new Map<string, TransactionalId>();
    // Each call takes a token for itself. It gives one back only if it knows its outcome.
    readonly #appendTokens = new Map<string, string[]>();
    readonly #putter: Putter;

    /** @internal */
    constructor(nodes: Nodes) {
        const writer = new Writer(nodes);
        super(writer);
        this.#nodes = nodes;
        this.#writer = writer;
        this.#putter = new Putter(nodes);
    }

    /** Leaves the groups, waits for the records of `send`, and closes the connections. Calls then throw `Closed`. */
    async close({ signal }: Abortable = {}): Promise<void> {
        try {
            await abortable(Promise.all([...this.#members].map((member) => member.leave())), signal);
            await this.#writer.finish(signal);
        } finally {
            this.#writer.close();
            this.#nodes.close();
        }
    }

    /** Closes the client at the end of an `await using` block. */
    [Symbol.asyncDispose](): Promise<void> {
        return this.close();
    }

    /** Returns a member of a group. Loop over it to get this process's share of the topics. */
    consume(topics: string | readonly string[], options: ConsumeOptions): Consumer {
        return new Member(this.#nodes, [topics].flat(), options, this.#members);
    }

    /**
     * Runs a block whose writes all take effect at its end, or none if it throws. Returns the block's result.
     *
     * A process keeps its `transactionalId` across restarts, and its earlier process then gets `Fenced`. The
     * transactions of an id run one after another, so they cannot be nested.
     */
    async transaction<T>(
        transactionalId: string,
        block: (transaction: Writes) => T,
        { consumer, timeoutMs = 60_000, signal }: TransactionOptions = {},
    ): Promise<Awaited<T>> {
        if (consumer && !(consumer instanceof Member)) throw new TypeError("consumer must be the result of consume");
        const id = this.#transactionalIds.get(transactionalId) ?? new TransactionalId(this.#nodes, transactionalId);
        this.#transactionalIds.set(transactionalId, id);
        return await id.transact({ member: consumer, timeoutMs, signal }, (writer) => block(new Writes(writer)));
    }

    /** Returns the records of a topic without a group: up to its end, or with `follow` for ever. */
    read(topic: string, options: ReadOptions = {}): AsyncGenerator<StoredRecord, void> {
        return reading.records(this.#nodes, topic, options);
    }

    /** Like `read`, in pages. Each has a cursor for a later call. */
    readPages(topic: string, options: ReadOptions = {}): AsyncGenerator<Page, void> {
        return reading.pages(this.#nodes, topic, options);
    }

    /** Returns the records of a key in a keyed topic, since its last erasure. With `since`, reads only newer ones. */
    async history(topic: string, key: Data, { since, signal }: Abortable & { since?: History } = {}): Promise<History> {
        if (since) checkKey(since, topic, key);
        return reading.history(this.#nodes, topic, encoded(key), { since, signal });
    }

    /** Like `history`, with only the newest record. */
    async latest(topic: string, key: Data, { signal }: Abortable = {}): Promise<History> {
        return reading.history(this.#nodes, topic, encoded(key), { onlyLatest: true, signal });
    }

    /**
     * Writes one or more values to a key, or throws `KeyChanged` if it has a record that `ifUnchanged` lacks.
     *
     * Returns the place of the last record. After an abort or `Unavailable`, the values may still be stored.
     */
    async append(
        topic: string,
        key: Data,
        values: Data | null | (Data | null)[],
        { ifUnchanged, headers, signal }: Abortable & { ifUnchanged: History; headers?: NewHeaders },
    ): Promise<Written> {
        checkKey(ifUnchanged, topic, key);
        // An iterator could be read only once.
        const shared = { key, headers: headers && Symbol.iterator in headers ? [...headers] : headers };
        const records = [values].flat().map((value) => newRecord(value, shared));
        const { initWriter, write } = RecordService.method;
        const tokens = this.#appendTokens.get(topic) ?? [];
        this.#appendTokens.set(topic, tokens);
        const token = tokens.pop() ?? (await this.#nodes.call(initWriter, { topic }, { signal })).token;
        try {
            const { nextOffset: expectedOffset, version: cursor } = ifUnchanged;
            const request = { topic, token, expectedOffset, perKey: true, cursor };
            const response = await this.#nodes.call(write, request, { signal, encoded: records });
            tokens.push(response.token);
            return { partition: response.partitions.at(-1)!, offset: response.offsets.at(-1)! };
        } catch (error) {
            if (error instanceof KeyChanged) tokens.push(token);
            if (error instanceof NotFound) tokens.length = 0;
            throw error;
        }
    }

    /**
     * Erases all records of a key in a keyed topic. Its history is then empty, and watchers get a tombstone.
     *
     * The replicas and the bucket remove the records in the background. Throws `KeyChanged` if the key keeps changing.
     */
    async erase(topic: string, key: Data, { signal }: Abortable = {}): Promise<void> {
        const deadline = performance.now() + this.#nodes.timeoutMs;
        for (;;) {
            // With a condition, an attempt that a paused node delivers late erases no newer record.
            const latest = await this.latest(topic, key, { signal });
            const request = { topic, key: latest.key, expectedOffset: latest.nextOffset };
            try {
                await this.#nodes.call(AdminService.method.eraseKey, request, { signal });
                return;
            } catch (error) {
                if (!(error instanceof KeyChanged) || performance.now() > deadline) throw error;
            }
        }
    }

    /**
     * Returns the newest record of each key, and then its newest whenever it changes. With `history`, returns every
     * record. The signal ends the loop without an error.
     */
    watch(
        topic: string,
        keys: readonly Data[],
        options: { history?: boolean; signal?: AbortSignal } = {},
    ): AsyncGenerator<StoredRecord, void> {
        const distinct = new Map(keys.map(encoded).map((key) => [key.toString("hex"), key]));
        return reading.watch(this.#nodes, topic, [...distinct.values()], options);
    }

    /** Puts a message into a queue once, and resolves when it is durable. Concurrent calls share requests. */
    async put(queue: string, body: Data, options: PutOptions = {}): Promise<void> {
        const { headers, key, priority, delayMs = 0, virtualHost, signal } = options;
        const message = { body: encoded(body), headers: newHeaders(headers), key, priority };
        // A field that cannot be encoded would fail all messages of a shared request.
        if (key !== undefined || priority !== undefined)
            toBinary(NewQueueMessageSchema, create(NewQueueMessageSchema, { key, priority }));
        await this.#putter.put({ queue, virtualHost, delayMs: BigInt(Math.ceil(delayMs)) }, message, signal);
    }

    /**
     * Passes the messages of a queue to a handler. After a stop, resolves when the running handlers have ended.
     *
     * A message is finished when the handler returns. If it throws, the message comes again after 1, 2, 4 and more
     * seconds. `Reject` makes it a dead letter at once.
     */
    async work(queue: string, handler: (message: Message) => unknown, options: WorkOptions = {}): Promise<void> {
        return new Worker(this.#nodes, queue, handler, options).run();
    }

    /** Creates a topic, unless one with that name exists. */
    async createTopic(
        name: string,
        { partitions, replicationFactor, config = {}, signal }: TopicOptions = {},
    ): Promise<void> {
        const configs = Object.fromEntries(Object.entries(config).map(([key, value]) => [key, String(value)]));
        try {
            await this.call(
                AdminService.method.createTopic,
                { name, partitions, replicationFactor, configs },
                { signal },
            );
        } catch (error) {
            if (!(error instanceof AlreadyExists)) throw error;
        }
    }

    /**
     * Makes any call of `v1` that has one response, with the client's login.
     *
     * The request is repeated if its outcome is unknown. proto/highwater/v1 says for each call what that does.
     */
    async call<I extends DescMessage, O extends DescMessage>(
        method: Method<I, O>,
        request: MessageInitShape<I>,
        { timeoutMs, signal }: Abortable & { timeoutMs?: number } = {},
    ): Promise<MessageShape<O>> {
        if (method.methodKind !== "unary") throw new TypeError(`${method.name} is a stream: use stream`);
        return this.#nodes.call(method, request, { timeoutMs, signal, attemptMs: SLOW_ATTEMPT_MS });
    }

    /** Opens a stream of `v1` at one node, with the client's login, and returns its responses. Nothing is repeated. */
    stream<I extends DescMessage, O extends DescMessage>(
        method: Method<I, O>,
        requests: Iterable<MessageInitShape<I>> | AsyncIterable<MessageInitShape<I>>,
        { signal }: Abortable = {},
    ): AsyncGenerator<MessageShape<O>, void> {
        return this.#nodes.stream(method, requests, signal);
    }
}

function checkKey(history: History, topic: string, key: Data): void {
    if (history.topic !== topic || !history.key.equals(encoded(key))) {
        throw new TypeError(`the history is that of key '${history.key}' in '${history.topic}'`);
    }
}
