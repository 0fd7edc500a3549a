// Sends a call to one node after another until one answers, and learns the cluster's other nodes.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, DescMethod, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { Connections } from "./connections.js";
import { Closed, HighwaterError, Unavailable } from "./errors.js";
import type { Profile } from "./profile.js";
import { AdminService, type DescribeClusterResponse } from "./v1.js";
import { sleep, type Abortable } from "./waiting.js";

// A paused node never answers. An attempt gets this long, and twice as long after each round of timeouts.
const ATTEMPT_MS = 5000;
const ATTEMPT_MS_MAX = 60_000;
// A large request gets more time: enough for a link of this speed.
const BYTES_PER_MS_MIN = 1000;
const PAUSE_MS_MIN = 20;
const PAUSE_MS_MAX = 500;
// Longer than an election, which is not worth a warning.
const WARNING_MS = 5000;
const DISCOVERY_MS = 5_000;
// A learned address can be unreachable from here, for example behind a proxy.
const PROBE_MS = 2000;

const { describeCluster } = AdminService.method;

/** A call of the API, such as `v1.QueueService.method.createQueue`. */
export type Method<I extends DescMessage, O extends DescMessage> = DescMethod & { input: I; output: O };

export interface Attempts extends Abortable {
    timeoutMs?: number;
    attemptMs?: number;
    over?: Connections;
    /** Further fields of the request, which are encoded already. */
    encoded?: Uint8Array[];
}

export class Nodes {
    readonly connections: Connections;
    #learned: string[] = [];
    #clusterId = "";
    #current: string;
    // Whether the current node is known to belong to the cluster. A learned address may have passed to another one.
    #isTrusted = true;
    #discovery?: NodeJS.Timeout;
    #warnedAt = -Infinity;

    constructor(
        readonly profile: Profile,
        readonly timeoutMs: number,
        readonly warn: (message: string) => void,
    ) {
        this.connections = new Connections(profile);
        this.#current = profile.servers[0];
    }

    async open(discovers: boolean, attempts: Attempts): Promise<void> {
        const cluster = await this.call(describeCluster, {}, attempts);
        if (!discovers) return;
        this.#learn(cluster);
        const discover = async () => this.#learn(await this.call(describeCluster, {}, { timeoutMs: DISCOVERY_MS / 2 }));
        // After a failure, the known addresses stay.
        this.#discovery = setInterval(() => discover().catch(() => {}), DISCOVERY_MS).unref();
    }

    close(): void {
        clearInterval(this.#discovery);
        this.connections.close();
    }

    /** Repeats the same request until the timeout, to which the request's own wait is added. */
    async call<I extends DescMessage, O extends DescMessage>(
        method: Method<I, O>,
        request: MessageInitShape<I>,
        attempts?: Attempts,
    ): Promise<MessageShape<O>> {
        return fromBinary<O>(method.output, await this.callForBytes(method, request, attempts));
    }

    /** Like `call`, for a caller that decodes the response itself. */
    async callForBytes<I extends DescMessage, O extends DescMessage>(
        method: Method<I, O>,
        request: MessageInitShape<I>,
        { timeoutMs = this.timeoutMs, attemptMs = ATTEMPT_MS, over = this.connections, signal, encoded }: Attempts = {},
    ): Promise<Buffer> {
        const fields = toBinary<I>(method.input, create<I>(method.input, request));
        const payload = encoded ? Buffer.concat([fields, ...encoded]) : fields;
        const began = performance.now();
        const { waitMs = 0, maxWaitMs = 0 } = request as { waitMs?: number; maxWaitMs?: number };
        const extraMs = waitMs + maxWaitMs + payload.length / BYTES_PER_MS_MIN;
        const leftMs = () => began + timeoutMs + extraMs - performance.now();
        const problems = new Map<string, string>();
        attemptMs = Math.min(attemptMs, timeoutMs / 3);
        for (let pauseMs = PAUSE_MS_MIN, timeouts = 0; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
            const address = this.#current;
            const isCutShort = leftMs() < attemptMs;
            try {
                if (!this.#isTrusted) await this.#verify(address, signal);
                return await over.call(address, method, payload, Math.min(attemptMs + extraMs, leftMs()), signal);
            } catch (error) {
                if (!(error instanceof Unavailable) || signal?.aborted) throw error;
                // The timeout of a last, short attempt would hide the cause.
                if (!(isCutShort && error.code === "DEADLINE_EXCEEDED" && problems.has(address))) {
                    problems.set(address, `${address}: ${error.message}`);
                }
                this.#moveOn(address);
                this.#report(
                    `${method.name} at ${address} has failed, and is repeated: ${error.message}`,
                    began + extraMs,
                );
                if (error.code === "DEADLINE_EXCEEDED" && ++timeouts >= this.#addresses().length) {
                    attemptMs = Math.min(2 * attemptMs, ATTEMPT_MS_MAX);
                    timeouts = 0;
                }
                await sleep(Math.min(pauseMs * (1 - Math.random() / 2), leftMs()), signal, over.closed);
                if (leftMs() > 0) continue;
                const [seconds, causes] = [
                    Math.round((performance.now() - began) / 1000),
                    [...problems.values()].join("; "),
                ];
                throw new Unavailable(`${method.name} has not succeeded in ${seconds} s (${causes})`, error.code);
            }
        }
    }

    async *stream<I extends DescMessage, O extends DescMessage>(
        method: Method<I, O>,
        requests: Iterable<MessageInitShape<I>> | AsyncIterable<MessageInitShape<I>>,
        signal?: AbortSignal,
    ): AsyncGenerator<MessageShape<O>, void> {
        async function* payloads() {
            for await (const request of requests) yield toBinary<I>(method.input, create<I>(method.input, request));
        }
        const address = this.#current;
        if (!this.#isTrusted) await this.#verify(address, signal);
        for await (const response of this.connections.stream(address, method, payloads(), signal)) {
            yield fromBinary<O>(method.output, response);
        }
    }

    async #verify(address: string, signal?: AbortSignal): Promise<void> {
        const response = await this.connections
            .call(address, describeCluster, new Uint8Array(), PROBE_MS, signal)
            .catch((error) => {
                const isRefusal = error instanceof HighwaterError && !(error instanceof Closed);
                throw isRefusal ? new Unavailable(error.message, error.code) : error;
            });
        if (fromBinary(describeCluster.output, response).clusterId !== this.#clusterId) {
            throw new Unavailable("this address belongs to another cluster", "UNAVAILABLE");
        }
        this.#isTrusted ||= address === this.#current;
    }

    #addresses(): string[] {
        return [...new Set([...this.profile.servers, ...this.#learned])];
    }

    /** Concurrent calls that fail at the same node move on only once. */
    #moveOn(failed: string): void {
        if (this.#current !== failed) return;
        const addresses = this.#addresses();
        this.#current = addresses[(addresses.indexOf(failed) + 1) % addresses.length];
        this.#isTrusted = this.profile.servers.includes(this.#current);
    }

    #report(text: string, dueAt: number): void {
        if (performance.now() <= Math.max(dueAt, this.#warnedAt) + WARNING_MS) return;
        this.#warnedAt = performance.now();
        this.warn(text);
    }

    #learn({ clusterId, nodes, externalAddresses }: DescribeClusterResponse): void {
        const isOutside = Object.values(externalAddresses).some((address) => this.profile.servers.includes(address));
        this.#clusterId = clusterId;
        this.#learned = nodes.map(({ address }) => (isOutside && externalAddresses[address]) || address);
    }
}
