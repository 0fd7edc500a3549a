// The loop of a queue's worker: takes messages, keeps their leases, and reports their outcomes.
//
// While its handlers are quick, it takes further messages along, because a Take costs more than they do. It gives those
// back that have not had their turn soon. A runner passes one message after another to the handler, until none waits.

import { setImmediate } from "node:timers/promises";
import { inspect } from "node:util";
import { MESSAGE_BYTES_MAX, view } from "./connections.js";
import { Reject } from "./errors.js";
import type { Nodes } from "./nodes.js";
import { headersOf, type Headers } from "./records.js";
import { Stop, type Stoppable } from "./stop.js";
import { Outcome, QueueService, WorkService, type LeasedMessage } from "./v1.js";
import { isEventLoopDue, shareEventLoop, sleep } from "./waiting.js";

// A message whose Take was given up would wait for its lease. So a Take is short enough that a stop can wait for it.
const TAKE_WAIT_MS = 500;
const STOP_GRACE_MS = 900;
const TAKE_MESSAGES_MAX = 1000;
// The extra messages of a Take are this much work. Those that still wait after the longer time go back.
const EXTRA_WORK_MS = 50;
const EXTRA_WAIT_MS = 250;
// A Take asks for at most this many extra messages for each that the one before it has brought.
const EXTRA_GROWTH = 16;
// The average time of a handler is that of about its last this many messages.
const PACE_SAMPLES = 4;
const DELAY_MS_MIN = 1000;
const DELAY_MS_MAX = 300_000;
const ERROR_BYTES_MAX = 1000;
const SETTLE_MS_MAX = 20_000;

const { extend, settle, take } = WorkService.method;

/** A message of a queue. */
export interface Message {
    body: Buffer;
    headers: Headers;
    /** 1 for the first delivery. */
    attempt: number;
}

/** How a process works on a queue. */
export interface WorkOptions extends Stoppable {
    /** How many handlers run at a time. By default 1. */
    concurrency?: number;
    /** After this many failures, by default 5, a message goes to the dead-letter queue, if there is one. */
    attempts?: number;
    /**
     * The time after which the messages of a crashed worker return, by default a minute. A running worker renews it,
     * except while a handler blocks the event loop.
     */
    leaseMs?: number;
    /** By default `/`. */
    virtualHost?: string;
}

/** @internal */
export class Worker {
    readonly #nodes: Nodes;
    readonly #queue: { queue: string; virtualHost?: string };
    readonly #handler: (message: Message) => unknown;
    readonly #options;
    readonly #stop = new Stop();
    #turn = Promise.resolve();
    /** The receipts whose leases are renewed, and whether each is still without an outcome. */
    readonly #leased = new Map<string, boolean>();
    readonly #settling = new Set<Promise<void>>();
    /** The receipts of finished messages, which share their calls of Settle. */
    readonly #finished: string[] = [];
    #isFinishing = false;
    #extra: LeasedMessage[] = [];
    #taken = 0;
    /** A Take that runs while the handlers work on the messages of the one before it. */
    #ahead?: Promise<LeasedMessage[]>;
    #handlerMs = EXTRA_WORK_MS;
    #samples = 0;
    /** The node that keeps the leases. */
    #coordinator?: bigint;

    constructor(nodes: Nodes, queue: string, handler: (message: Message) => unknown, options: WorkOptions) {
        const { concurrency = 1, attempts = 5, leaseMs = 60_000, virtualHost } = options;
        if (!(Number.isInteger(concurrency) && concurrency >= 1 && attempts >= 1 && leaseMs >= 1000)) {
            throw new RangeError("concurrency and attempts must be whole numbers from 1, and leaseMs at least 1000");
        }
        this.#nodes = nodes;
        this.#queue = { queue, virtualHost };
        this.#handler = handler;
        this.#options = { ...options, concurrency, attempts, leaseMs: Math.ceil(leaseMs) };
    }

    async run(): Promise<void> {
        const { concurrency } = this.#options;
        const [runners, leasing] = [new Set<Promise<void>>(), new AbortController()];
        const forget = this.#stop.listen(this.#options);
        let [wake, timer] = [() => {}, undefined as NodeJS.Timeout | undefined];
        void this.#extend(leasing.signal);
        try {
            while (!this.#stop.isSet) {
                const messages = await this.#take(concurrency - runners.size);
                if (this.#taken > messages.length || this.#ahead) {
                    clearTimeout(timer);
                    timer = setTimeout(() => this.#releaseExtra(), EXTRA_WAIT_MS);
                }
                for (const first of messages) {
                    const runner = this.#runFrom(first).then(() => {
                        runners.delete(runner);
                        wake();
                    });
                    runners.add(runner);
                }
                if (runners.size >= concurrency) await new Promise<void>((resolve) => (wake = resolve));
                while (this.#finished.length > TAKE_MESSAGES_MAX) await Promise.race(this.#settling);
            }
        } finally {
            clearTimeout(timer);
            this.#releaseExtra();
            await Promise.all(runners);
            while (this.#settling.size) await Promise.all(this.#settling);
            leasing.abort();
            forget();
        }
    }

    /** Returns the first message of each new runner. */
    async #take(count: number): Promise<LeasedMessage[]> {
        const ahead = this.#ahead;
        this.#ahead = undefined;
        const messages = await (ahead ?? this.#request(count));
        this.#taken = messages.length;
        this.#extra.push(...messages.slice(count));
        // Only if the queue has a backlog, and the messages of two calls are still little work.
        if (
            messages.length === TAKE_MESSAGES_MAX &&
            this.#quickMessages() >= 2 * TAKE_MESSAGES_MAX &&
            !this.#stop.isSet
        ) {
            // Its error reaches the loop with the next take.
            (this.#ahead = this.#request(1)).catch(() => {});
            // gRPC sends the request in the event loop's next round.
            await setImmediate();
        }
        return messages.slice(0, count);
    }

    /** Returns how many messages may wait for the handlers. */
    #quickMessages(): number {
        return this.#options.concurrency * (Math.ceil(EXTRA_WORK_MS / Math.max(this.#handlerMs, 0.001)) - 1);
    }

    async #request(count: number): Promise<LeasedMessage[]> {
        const request = {
            ...this.#queue,
            maxMessages: Math.min(count, TAKE_MESSAGES_MAX),
            extraMessages: Math.min(this.#quickMessages(), EXTRA_GROWTH * this.#taken, TAKE_MESSAGES_MAX),
            leaseMs: this.#options.leaseMs,
            waitMs: TAKE_WAIT_MS,
            maxMessageBytes: MESSAGE_BYTES_MAX,
        };
        const taken = await this.#stop.unlessSet(STOP_GRACE_MS, (signal) =>
            this.#nodes.call(take, request, { timeoutMs: Infinity, nodeId: this.#coordinator, signal }),
        );
        // Idle workers stay spread over the nodes, and one with a rack keeps its messages from crossing zones twice.
        this.#coordinator = this.#nodes.rack ? undefined : taken?.coordinator;
        const messages = taken?.messages ?? [];
        for (const { receipt } of messages) this.#leased.set(receipt, true);
        return messages;
    }

    #releaseExtra(): void {
        if (this.#ahead)
            this.#track(
                this.#ahead.then(
                    (messages) => this.#release(messages),
                    () => {},
                ),
            );
        if (this.#extra.length) this.#track(this.#release(this.#extra));
        if (this.#ahead || this.#extra.length) [this.#ahead, this.#extra, this.#taken] = [undefined, [], 0];
    }

    /** Never rejects. */
    async #release(messages: LeasedMessage[]): Promise<void> {
        const receipts = messages.map(({ receipt }) => receipt);
        if (receipts.length) await this.#settle(receipts, { outcome: Outcome.RELEASE });
    }

    /** Never rejects. */
    async #runFrom(first: LeasedMessage): Promise<void> {
        for (let message: LeasedMessage | undefined = first; message; message = this.#extra.shift()) {
            // Handlers that block get a turn each, so that the outcomes of the earlier ones are sent in between.
            if (message === first || isEventLoopDue()) await (this.#turn = this.#turn.then(shareEventLoop));
            const { body, headers, returns, receipt } = message;
            const began = performance.now();
            try {
                await this.#handler({ body: view(body), headers: headersOf(headers), attempt: returns + 1 });
                this.#finished.push(receipt);
                if (!this.#isFinishing) this.#track(this.#finish());
            } catch (error) {
                this.#track(this.#fail(message, error));
            }
            this.#samples = Math.min(this.#samples + 1, PACE_SAMPLES);
            this.#handlerMs += (performance.now() - began - this.#handlerMs) / this.#samples;
            if (this.#stop.isSet) return;
        }
    }

    #track(settling: Promise<void>): void {
        const tracked = settling.then(() => void this.#settling.delete(tracked));
        this.#settling.add(tracked);
    }

    async #finish(): Promise<void> {
        this.#isFinishing = true;
        while (this.#finished.length)
            await this.#settle(this.#finished.splice(0, TAKE_MESSAGES_MAX), { outcome: Outcome.FINISH });
        this.#isFinishing = false;
    }

    async #fail({ returns, receipt }: LeasedMessage, error: unknown): Promise<void> {
        const attempt = returns + 1;
        this.#nodes.warn(`attempt ${attempt} at a message of queue ${this.#queue.queue} has failed: ${inspect(error)}`);
        if (error instanceof Reject || (attempt >= this.#options.attempts && (await this.#hasDeadLetters()))) {
            const text = error instanceof Error ? String(error) : inspect(error);
            const { read } = new TextEncoder().encodeInto(text, new Uint8Array(ERROR_BYTES_MAX));
            return this.#settle([receipt], { outcome: Outcome.REJECT, error: text.slice(0, read) });
        }
        const delayMs = BigInt(Math.min(DELAY_MS_MIN * 2 ** returns, DELAY_MS_MAX));
        return this.#settle([receipt], { outcome: Outcome.REQUEUE, delayMs });
    }

    /** Never rejects. */
    async #settle(receipts: string[], outcome: { outcome: Outcome; error?: string; delayMs?: bigint }): Promise<void> {
        for (const receipt of receipts) this.#leased.set(receipt, false);
        try {
            const timeoutMs = Math.min(this.#options.leaseMs, SETTLE_MS_MAX);
            await this.#nodes.call(
                settle,
                { ...this.#queue, receipts, ...outcome },
                { timeoutMs, nodeId: this.#coordinator },
            );
        } catch (error) {
            this.#nodes.warn(
                `${receipts.length} handled messages of queue ${this.#queue.queue} may come again: ${error}`,
            );
        }
        for (const receipt of receipts) this.#leased.delete(receipt);
    }

    async #extend(signal: AbortSignal): Promise<void> {
        const { leaseMs } = this.#options;
        const { closed } = this.#nodes.connections;
        while (!signal.aborted && !closed.aborted) {
            try {
                await sleep(leaseMs / 3, signal, closed);
                for (const all = [...this.#leased.keys()]; all.length;) {
                    const request = { ...this.#queue, receipts: all.splice(0, TAKE_MESSAGES_MAX), leaseMs };
                    const attempts = { timeoutMs: leaseMs, nodeId: this.#coordinator, signal };
                    const { endedReceipts } = await this.#nodes.call(extend, request, attempts);
                    for (const receipt of endedReceipts.filter((each) => this.#leased.get(each))) {
                        this.#nodes.warn(
                            `the lease of a message of queue ${request.queue} has ended, so another worker may have it`,
                        );
                        this.#leased.delete(receipt);
                    }
                }
            } catch {
                // The next renewal may succeed.
            }
        }
    }

    /** Without a dead-letter queue, a rejection would delete the message. */
    async #hasDeadLetters(): Promise<boolean> {
        const { queue: name, virtualHost } = this.#queue;
        const described = await this.#nodes
            .call(QueueService.method.describeQueue, { name, virtualHost })
            .catch(() => {});
        return described?.queue?.deadLetterExchange !== undefined;
    }
}
