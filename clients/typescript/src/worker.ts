// The loop of a queue's worker: takes messages, keeps their leases, and reports their outcomes.

import { inspect } from "node:util";
import { MESSAGE_BYTES_MAX, view } from "./connections.js";
import { Reject } from "./errors.js";
import type { Nodes } from "./nodes.js";
import { headersOf, type Headers } from "./records.js";
import { Stop, type Stoppable } from "./stop.js";
import { Outcome, QueueService, WorkService, type LeasedMessage } from "./v1.js";
import { shareEventLoop, sleep } from "./waiting.js";

// A message whose Take was given up would wait for its lease. So a Take is short enough that a stop can wait for it.
const TAKE_WAIT_MS = 500;
const STOP_GRACE_MS = 900;
const TAKE_MESSAGES_MAX = 1000;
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
    #turn = Promise.resolve();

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
        const { concurrency, leaseMs } = this.#options;
        const [stop, running] = [new Stop(), new Set<Promise<void>>()];
        const forget = stop.listen(this.#options);
        let wake = () => {};
        try {
            while (!stop.isSet) {
                const maxMessages = Math.min(concurrency - running.size, TAKE_MESSAGES_MAX);
                const request = {
                    ...this.#queue,
                    maxMessages,
                    leaseMs,
                    waitMs: TAKE_WAIT_MS,
                    maxMessageBytes: MESSAGE_BYTES_MAX,
                };
                const taken = await stop.unlessSet(STOP_GRACE_MS, (signal) =>
                    this.#nodes.call(take, request, { timeoutMs: Infinity, signal }),
                );
                for (const message of taken?.messages ?? []) {
                    const handling = this.#handle(message).then(() => {
                        running.delete(handling);
                        wake();
                    });
                    running.add(handling);
                }
                if (running.size >= concurrency) await new Promise<void>((resolve) => (wake = resolve));
            }
        } finally {
            await Promise.all(running);
            forget();
        }
    }

    /** Never rejects. */
    async #handle(message: LeasedMessage): Promise<void> {
        const lease = { ...this.#queue, receipts: [message.receipt] };
        const settled = new AbortController();
        void this.#extend(lease, settled.signal);
        try {
            const timeoutMs = Math.min(this.#options.leaseMs, SETTLE_MS_MAX);
            await this.#nodes.call(settle, { ...lease, ...(await this.#outcome(message)) }, { timeoutMs });
        } catch (error) {
            this.#nodes.warn(`a handled message of queue ${lease.queue} may come again: ${error}`);
        } finally {
            settled.abort();
        }
    }

    async #outcome({ body, headers, returns }: LeasedMessage) {
        const attempt = returns + 1;
        try {
            // Handlers that block get a turn each, so that the outcomes of the earlier ones are sent in between.
            await (this.#turn = this.#turn.then(shareEventLoop));
            await this.#handler({ body: view(body), headers: headersOf(headers), attempt });
            return { outcome: Outcome.FINISH };
        } catch (error) {
            this.#nodes.warn(
                `attempt ${attempt} at a message of queue ${this.#queue.queue} has failed: ${inspect(error)}`,
            );
            if (error instanceof Reject || (attempt >= this.#options.attempts && (await this.#hasDeadLetters()))) {
                const text = error instanceof Error ? String(error) : inspect(error);
                const { read } = new TextEncoder().encodeInto(text, new Uint8Array(ERROR_BYTES_MAX));
                return { outcome: Outcome.REJECT, error: text.slice(0, read) };
            }
            return { outcome: Outcome.REQUEUE, delayMs: BigInt(Math.min(DELAY_MS_MIN * 2 ** returns, DELAY_MS_MAX)) };
        }
    }

    async #extend(lease: { queue: string; receipts: string[] }, signal: AbortSignal): Promise<void> {
        const { leaseMs } = this.#options;
        const { closed } = this.#nodes.connections;
        while (!signal.aborted && !closed.aborted) {
            try {
                await sleep(leaseMs / 3, signal, closed);
                const { endedReceipts } = await this.#nodes.call(
                    extend,
                    { ...lease, leaseMs },
                    { timeoutMs: leaseMs, signal },
                );
                if (!endedReceipts.length) continue;
                return this.#nodes.warn(
                    `the lease of a message of queue ${lease.queue} has ended, so another worker may have it`,
                );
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
