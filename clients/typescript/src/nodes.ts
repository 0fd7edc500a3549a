// Sends a call to one node after another until one answers, and learns the cluster's other nodes.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, DescMethod, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { Connections } from "./connections.js";
import { DirectNodes } from "./direct.js";
import { Closed, HighwaterError, Unavailable } from "./errors.js";
import type { Profile } from "./profile.js";
import { AdminService, type DescribeClusterResponse } from "./v1.js";
import { onAbort, sleep, type Abortable } from "./waiting.js";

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
// Well below the 256 calls that a connection carries, and nginx's 128.
const WAITING_CALLS_PER_LANE = 100;
// A smaller request fits into a packet anyway.
const COMPRESSED_BYTES_MIN = 1400;

const { describeCluster } = AdminService.method;

/** A call of the API, such as `v1.QueueService.method.createQueue`. */
export type Method<I extends DescMessage, O extends DescMessage> = DescMethod & { input: I; output: O };

export interface Attempts extends Abortable {
    timeoutMs?: number;
    attemptMs?: number;
    /** The node that gets the first attempt, if it is reachable. */
    nodeId?: bigint;
    /** Whether the call throws `RefusedAtOnce` where that applies. */
    tellsRefusal?: boolean;
    /** Further fields of the request, which are encoded already. */
    encoded?: Uint8Array[];
}

/** The node has refused or throttled the first attempt at a call, which has therefore had no effect. */
export class RefusedAtOnce extends Error {}

export class Nodes {
    readonly connections: Connections;
    /** grpc-js compresses all calls of a connection, or none. */
    readonly #compressing?: Connections;
    /** Calls that wait have connections of their own, so that they never hold up the others. */
    readonly #waitingLanes: { over: Connections; calls: number }[] = [];
    readonly #direct = new DirectNodes(
        (address) => this.#probe(address),
        () => this.#moveToRack(),
    );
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
        readonly rack: string,
        compresses: boolean,
    ) {
        this.connections = new Connections(profile);
        if (compresses) this.#compressing = new Connections(profile, true);
        // Clients with the same list spread over its nodes.
        this.#current = anyOf(profile.servers);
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
        this.#direct.learn([]);
        this.connections.close();
        this.#compressing?.close();
        for (const { over } of this.#waitingLanes) over.close();
    }

    /** Moves on to the next node, although the current one answers. */
    tryAnother(reason: string, dueAt: number): void {
        this.#moveOn(this.#current);
        this.#report(reason, dueAt);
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
        attempts: Attempts = {},
    ): Promise<Buffer> {
        const { encoded } = attempts;
        const fields = toBinary<I>(method.input, create<I>(method.input, request));
        const payload = encoded ? Buffer.concat([fields, ...encoded]) : fields;
        const { waitMs = 0, maxWaitMs = 0 } = request as { waitMs?: number; maxWaitMs?: number };
        const extraMs = waitMs + maxWaitMs + payload.length / BYTES_PER_MS_MIN;
        this.connections.closed.throwIfAborted();
        const lane = waitMs || maxWaitMs ? this.#waitingLane() : undefined;
        const over =
            lane?.over ?? (payload.length >= COMPRESSED_BYTES_MIN ? this.#compressing : undefined) ?? this.connections;
        if (lane) lane.calls++;
        try {
            return await this.#repeat(over, method, payload, extraMs, attempts);
        } finally {
            if (lane) lane.calls--;
        }
    }

    #waitingLane(): { over: Connections; calls: number } {
        let lane = this.#waitingLanes.find(({ calls }) => calls < WAITING_CALLS_PER_LANE);
        if (!lane) this.#waitingLanes.push((lane = { over: new Connections(this.profile), calls: 0 }));
        return lane;
    }

    async #repeat(
        over: Connections,
        method: DescMethod,
        payload: Uint8Array,
        extraMs: number,
        { timeoutMs = this.timeoutMs, attemptMs = ATTEMPT_MS, nodeId = 0n, signal, tellsRefusal }: Attempts,
    ): Promise<Buffer> {
        const began = performance.now();
        const leftMs = () => began + timeoutMs + extraMs - performance.now();
        const problems = new Map<string, string>();
        attemptMs = Math.min(attemptMs, timeoutMs / 3);
        const direct = this.#direct.addressOf(nodeId);
        if (direct) {
            try {
                return await over.call(direct, method, payload, attemptMs + extraMs, signal);
            } catch (error) {
                if (signal?.aborted) throw error;
                // A refusal is repeated too, because the address may have passed to another cluster since its probe.
                if (error instanceof Unavailable && !isRefusal(error)) {
                    problems.set(direct, `${direct}: ${error.message}`);
                    this.#moveOn(direct);
                }
            }
        }
        for (let pauseMs = PAUSE_MS_MIN, timeouts = 0; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
            const address = this.#current;
            const isCutShort = leftMs() < attemptMs;
            try {
                if (!this.#isTrusted) await this.#verify(address, signal);
                return await over.call(address, method, payload, Math.min(attemptMs + extraMs, leftMs()), signal);
            } catch (error) {
                if (tellsRefusal && !problems.size && isRefusal(error)) throw new RefusedAtOnce();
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
                const isAnswer = error instanceof HighwaterError && !(error instanceof Closed);
                throw isAnswer ? new Unavailable(error.message, error.code) : error;
            });
        if (fromBinary(describeCluster.output, response).clusterId !== this.#clusterId) {
            throw new Unavailable("this address belongs to another cluster", "UNAVAILABLE");
        }
        this.#isTrusted ||= address === this.#current;
    }

    /** Its connection ends, because grpc-js would go on dialling. */
    async #probe(address: string): Promise<boolean> {
        const over = new Connections(this.profile);
        const forget = onAbort([this.connections.closed], () => over.close());
        try {
            const response = await over.call(address, describeCluster, new Uint8Array(), PROBE_MS);
            return fromBinary(describeCluster.output, response).clusterId === this.#clusterId;
        } catch {
            return false;
        } finally {
            forget();
            over.close();
        }
    }

    #moveToRack(): void {
        const near = this.#direct.inRack(this.rack);
        if (!near.length || near.includes(this.#current)) return;
        this.#current = anyOf(near);
        this.#isTrusted = true;
    }

    #addresses(): string[] {
        return [...new Set([...this.profile.servers, ...this.#learned])];
    }

    /** Concurrent calls that fail at the same node move on only once. */
    #moveOn(failed: string): void {
        this.#direct.noteFailure(failed);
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
        this.#direct.learn(nodes.map((node, place) => ({ ...node, address: this.#learned[place] })));
        this.#moveToRack();
    }
}

function anyOf(addresses: readonly string[]): string {
    return addresses[Math.floor(Math.random() * addresses.length)];
}

function isRefusal(error: unknown): boolean {
    if (!(error instanceof HighwaterError) || error instanceof Closed) return false;
    return error.code === "THROTTLED" || !(error instanceof Unavailable);
}
