// The gRPC connections to the nodes, and single attempts at calls on them. Nothing here is repeated.

import { setMaxListeners } from "node:events";
import { Readable, type Duplex } from "node:stream";
import type { DescMethod } from "@bufbuild/protobuf";
import {
    Client,
    compressionAlgorithms,
    experimental,
    type ChannelOptions,
    type ClientDuplexStream,
    type ServiceError,
} from "@grpc/grpc-js";
import { Closed, fromStatus } from "./errors.js";
import { Multiplexer } from "./multiplexer.js";
import type { Profile } from "./profile.js";
import { MultiplexService, QueueService } from "./v1.js";
import { onAbort } from "./waiting.js";

/** The node's own limit, so that no record is too large to be read. */
export const MESSAGE_BYTES_MAX = 64 << 20;

const SCHEME = "highwater";
const CLOSED = "highwater.closed";
const OPTIONS: ChannelOptions = {
    "grpc.max_receive_message_length": MESSAGE_BYTES_MAX,
    // By default, a channel may wait two minutes before it connects again.
    "grpc.initial_reconnect_backoff_ms": 100,
    "grpc.max_reconnect_backoff_ms": 1000,
    "grpc.dns_min_time_between_resolutions_ms": 1000,
    // Ends the connection to a machine that has vanished.
    "grpc.keepalive_time_ms": 20_000,
    // By default, all channels of a process to one node share a connection, and so its limit on calls.
    "grpc.use_local_subchannel_pool": 1,
    // With the default of 64 KiB, a page would take 16 round trips.
    "grpc-node.flow_control_window": 4 << 20,
    // Otherwise, a channel asks DNS for a configuration, and an unanswered query keeps the process alive.
    "grpc.service_config_disable_resolution": 1,
};

/**
 * Resolves names as usual, and adds an AbortSignal to each address, which grpc-js passes on to `net.connect`.
 *
 * Closing a channel does not end a TCP or TLS handshake. One with a paused node would keep the process alive for ever.
 */
class ClosingResolver implements experimental.Resolver {
    readonly #dns: experimental.Resolver;

    constructor(target: experimental.GrpcUri, listener: experimental.ResolverListener, options: ChannelOptions) {
        const closed: AbortSignal = options[CLOSED];
        const withSignal = ({ addresses }: experimental.Endpoint) => ({
            addresses: addresses.map((address) => ({
                ...address,
                // A closed channel may try once more, and `net.connect` would connect in spite of an earlier abort.
                get signal() {
                    closed.throwIfAborted();
                    return closed;
                },
            })),
        });
        this.#dns = experimental.createResolver(
            { ...target, scheme: "dns" },
            (found, ...rest) => listener(found.ok ? { ok: true, value: found.value.map(withSignal) } : found, ...rest),
            options,
        );
    }

    static getDefaultAuthority = (target: experimental.GrpcUri) => target.path;
    updateResolution = () => this.#dns.updateResolution();
    destroy = () => this.#dns.destroy();
}
experimental.registerResolver(SCHEME, ClosingResolver);

/** One connection to each node. It carries 256 calls at a time. */
export class Connections {
    readonly #profile: Profile;
    readonly #options: ChannelOptions;
    readonly #clients = new Map<string, Client>();
    readonly #multiplexers = new Map<string, Multiplexer>();
    readonly #closing = new AbortController();
    readonly closed: AbortSignal = this.#closing.signal;

    constructor(profile: Profile, compresses = false) {
        this.#profile = profile;
        this.#options = compresses
            ? { ...OPTIONS, "grpc.default_compression_algorithm": compressionAlgorithms.gzip }
            : OPTIONS;
        // Each socket listens to the signal, and a large cluster has more than the ten that Node.js warns of.
        setMaxListeners(0, this.closed);
    }

    /** Running calls fail with `Closed`. */
    close(): void {
        this.#closing.abort(new Closed("the client is closed"));
        for (const multiplexer of this.#multiplexers.values()) multiplexer.close();
        for (const client of this.#clients.values()) client.close();
        this.#clients.clear();
    }

    async call(
        address: string,
        method: DescMethod,
        payload: Uint8Array,
        ms: number,
        signal?: AbortSignal,
    ): Promise<Buffer> {
        signal?.throwIfAborted();
        if (method === QueueService.method.putMessages) {
            const response = await this.#multiplexerTo(address).put(payload, ms, [signal, this.closed]);
            if (response) return response;
        }
        return new Promise((resolve, reject) => {
            signal?.throwIfAborted();
            const [metadata, options] = [this.#profile.metadata(), { deadline: Date.now() + Math.ceil(ms) }];
            const call = this.#to(address).makeUnaryRequest(
                path(method),
                view,
                view,
                payload,
                metadata,
                options,
                (failure, response) => {
                    forget();
                    if (failure) reject(fromStatus(failure));
                    else resolve(response!);
                },
            );
            const forget = onAbort([signal, this.closed], (reason) => {
                reject(reason);
                call.cancel();
            });
        });
    }

    async *stream(
        address: string,
        method: DescMethod,
        payloads: AsyncIterable<Uint8Array>,
        signal?: AbortSignal,
    ): AsyncGenerator<Buffer> {
        const call = this.#openStream(address, method);
        const causes: unknown[] = [];
        const cancel = (cause: unknown) => {
            causes.push(cause);
            call.cancel();
        };
        // A cancelled call reports that as an error, also after the loop has ended.
        call.on("error", () => {});
        const input = Readable.from(payloads).on("error", cancel);
        const forget = onAbort([signal, this.closed], cancel);
        try {
            yield* input.pipe(call as unknown as Duplex);
        } catch (failure) {
            throw causes.length ? causes[0] : fromStatus(failure as ServiceError);
        } finally {
            forget();
            input.destroy();
            call.cancel();
        }
    }

    #openStream(address: string, method: DescMethod): ClientDuplexStream<Uint8Array, Buffer> {
        return this.#to(address).makeBidiStreamRequest(path(method), view, view, this.#profile.metadata());
    }

    #multiplexerTo(address: string): Multiplexer {
        const start = () => this.#openStream(address, MultiplexService.method.multiplex);
        return this.#multiplexers.getOrInsertComputed(address, () => new Multiplexer(start));
    }

    #to(address: string): Client {
        this.closed.throwIfAborted();
        let client = this.#clients.get(address);
        if (!client) {
            const [credentials, tls] = this.#profile.security(address);
            client = new Client(`${SCHEME}:${address}`, credentials, {
                ...this.#options,
                ...tls,
                [CLOSED]: this.closed,
            });
            this.#clients.set(address, client);
        }
        return client;
    }
}

function path(method: DescMethod): string {
    return `/${method.parent.typeName}/${method.name}`;
}

/** Returns the same memory as a Buffer. */
export function view(bytes: Uint8Array): Buffer {
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
