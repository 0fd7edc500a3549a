// Puts messages into queues, each once. Concurrent calls share a request when a few are in flight already.

import type { MessageInitShape } from "@bufbuild/protobuf";
import { RefusedAtOnce, type Attempts, type Nodes } from "./nodes.js";
import { QueueService, type Header, type NewQueueMessageSchema } from "./v1.js";
import { abortable } from "./waiting.js";
import { BATCH_AGE_MAX, RECORD_BYTES, UNSPLIT_BYTES_MAX } from "./writer.js";

// For each queue and delay. With one, each call would wait for the one before it.
const IN_FLIGHT_MAX = 4;
// Beyond this many queues, the client forgets their leaders, and learns them again.
const KNOWN_LEADERS_MAX = 10_000;

/** What the messages of a request have in common. */
interface Destination {
    queue: string;
    virtualHost?: string;
    delayMs: bigint;
}

type NewMessage = MessageInitShape<typeof NewQueueMessageSchema> & { body: Buffer; headers: Header[] };

interface Waiting {
    message: NewMessage;
    deadline: number;
    signal?: AbortSignal;
    /** False if the shared request was refused. Another message may be to blame, so the caller puts its own alone. */
    isStored: PromiseWithResolvers<boolean>;
}

interface Line {
    name: string;
    to: Destination;
    inFlight: number;
    waiting: Waiting[];
}

export class Putter {
    readonly #nodes: Nodes;
    // Each request takes a token for itself. It gives one back only if it knows its outcome.
    readonly #tokens: bigint[] = [];
    readonly #lines = new Map<string, Line>();
    /** From the last responses, by the names of the lines. */
    readonly #leaders = new Map<string, bigint | undefined>();

    constructor(nodes: Nodes) {
        this.#nodes = nodes;
    }

    async put(to: Destination, message: NewMessage, signal?: AbortSignal): Promise<void> {
        const name = JSON.stringify([to.queue, to.virtualHost, `${to.delayMs}`]);
        const line = this.#lines.get(name) ?? { name, to, inFlight: 0, waiting: [] };
        this.#lines.set(name, line);
        const deadline = performance.now() + this.#nodes.timeoutMs;
        if (line.inFlight === IN_FLIGHT_MAX) {
            const isStored = Promise.withResolvers<boolean>();
            line.waiting.push({ message, deadline, signal, isStored });
            if (!(await abortable(isStored.promise, signal)))
                await this.#request(line, [message], deadline, { signal });
            return;
        }
        line.inFlight++;
        try {
            await this.#request(line, [message], deadline, { signal });
        } finally {
            void this.#passTurn(line);
        }
    }

    /** Never rejects. */
    async #passTurn(line: Line): Promise<void> {
        for (let together; (together = this.#next(line)).length;) {
            try {
                const messages = together.map(({ message }) => message);
                await this.#request(line, messages, together[0].deadline, { tellsRefusal: true });
                for (const { isStored } of together) isStored.resolve(true);
            } catch (error) {
                for (const { isStored } of together) {
                    if (error instanceof RefusedAtOnce) isStored.resolve(false);
                    else isStored.reject(error);
                }
            }
        }
        if (!--line.inFlight) this.#lines.delete(line.name);
    }

    #next(line: Line): Waiting[] {
        const together: Waiting[] = [];
        let [count, bytes] = [0, 0];
        for (const each of line.waiting) {
            const { body, headers, key = "" } = each.message;
            bytes += RECORD_BYTES + body.length + key.length;
            for (const header of headers) bytes += header.key.length + (header.value?.length ?? 0);
            const isLate = each.deadline > together[0]?.deadline + BATCH_AGE_MAX * this.#nodes.timeoutMs;
            if (together.length && (bytes > UNSPLIT_BYTES_MAX || isLate)) break;
            count++;
            if (!each.signal?.aborted) together.push(each);
        }
        line.waiting.splice(0, count);
        return together;
    }

    async #request({ name, to }: Line, messages: NewMessage[], deadline: number, attempts: Attempts): Promise<void> {
        const { initQueueWriter, putMessages } = QueueService.method;
        const inTime = () => ({
            ...attempts,
            nodeId: this.#leaders.get(name),
            timeoutMs: deadline - performance.now(),
        });
        const token = this.#tokens.pop() ?? (await this.#nodes.call(initQueueWriter, to, inTime())).token;
        const response = await this.#nodes.call(putMessages, { ...to, messages, token }, inTime());
        if (response.token) this.#tokens.push(response.token);
        if (this.#leaders.size > KNOWN_LEADERS_MAX) this.#leaders.clear();
        this.#leaders.set(name, response.leader);
    }
}
