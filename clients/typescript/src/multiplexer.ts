// Sends a series of small puts on one stream to a node. A call by itself costs grpc-js twice the CPU time.
//
// The stream is only a shortcut: while it is not open or has no room, a call goes by itself. It would keep the process
// alive, so it opens only when calls follow each other closely, and ends with their series.

import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { status, type ClientDuplexStream } from "@grpc/grpc-js";
import { fromDetail, Unavailable } from "./errors.js";
import { ErrorDetailSchema, MultiplexRequestSchema, MultiplexResponseSchema } from "./v1.js";
import { onAbort } from "./waiting.js";

// These stay within the node's limits, so that it reads each cancellation.
const CALLS_MAX = 64;
const REQUEST_BYTES_MAX = 8 << 10;
// A longer pause ends a series.
const PAUSE_MS_MAX = 50;
// For how long calls go by themselves after a stream has failed.
const REOPEN_MS = 1000;

const REQUEST = MultiplexRequestSchema.field;
const RESPONSE = MultiplexResponseSchema.field;

type Stream = ClientDuplexStream<Uint8Array, Buffer>;

/** Gets the encoded response, an error, or `undefined` if the node cannot take the call on a stream. */
type Settle = (outcome: Buffer | Error | undefined) => void;

export class Multiplexer {
    readonly #start: () => Stream;
    readonly #waiting = new Map<number, Settle>();
    #stream?: Stream;
    /** A stream that is refused has no headers. */
    #isOpen = false;
    #lastId = 0;
    #usedAt = -Infinity;
    #failedAt = -Infinity;
    #idleCheck?: NodeJS.Timeout;

    constructor(start: () => Stream) {
        this.#start = start;
    }

    /** Makes one attempt at a PutMessages. Resolves to `undefined` if the call has had no effect, and must go by itself. */
    async put(payload: Uint8Array, ms: number, signals: (AbortSignal | undefined)[]): Promise<Buffer | undefined> {
        if (payload.length > REQUEST_BYTES_MAX) return undefined;
        const now = performance.now();
        if (!this.#stream && now < this.#usedAt + PAUSE_MS_MAX && now > this.#failedAt + REOPEN_MS) this.#open();
        this.#usedAt = now;
        if (!this.#isOpen || this.#waiting.size >= CALLS_MAX) return undefined;
        const id = ++this.#lastId;
        const { promise, resolve, reject } = Promise.withResolvers<Buffer | undefined>();
        const giveUp = (reason: unknown) => {
            if (this.#waiting.delete(id)) {
                this.#stream?.write(requestOf(id).tag(REQUEST.cancel.number, WireType.Varint).bool(true).finish());
            }
            reject(reason);
        };
        this.#waiting.set(id, (outcome) => (outcome instanceof Error ? reject(outcome) : resolve(outcome)));
        this.#stream?.write(requestOf(id).tag(REQUEST.put.number, WireType.LengthDelimited).bytes(payload).finish());
        const timer = setTimeout(() => giveUp(new Unavailable("the node has not answered", "DEADLINE_EXCEEDED")), ms);
        const forget = onAbort(signals, giveUp);
        try {
            return await promise;
        } finally {
            clearTimeout(timer);
            forget();
            this.#usedAt = performance.now();
        }
    }

    close(): void {
        const stream = this.#stream;
        clearInterval(this.#idleCheck);
        [this.#stream, this.#isOpen] = [undefined, false];
        stream?.cancel();
    }

    #open(): void {
        const stream = (this.#stream = this.#start());
        const ifCurrent =
            <T>(listener: (event: T) => void) =>
            (event: T) =>
                void (stream === this.#stream && listener(event));
        stream.on(
            "metadata",
            ifCurrent(() => (this.#isOpen = true)),
        );
        stream.on(
            "data",
            ifCurrent((response: Buffer) => this.#receive(response)),
        );
        stream.on(
            "status",
            ifCurrent(({ details }) => this.#fail(details)),
        );
        // The status follows.
        stream.on("error", () => {});
        this.#idleCheck = setInterval(() => {
            if (!this.#waiting.size && performance.now() > this.#usedAt + PAUSE_MS_MAX) this.close();
        }, PAUSE_MS_MAX);
    }

    /** The waiting calls may have taken effect, whatever the stream's status says. */
    #fail(details: string): void {
        this.#failedAt = performance.now();
        this.close();
        const error = new Unavailable(`the stream of calls has ended: ${details}`, "UNAVAILABLE");
        for (const settle of this.#waiting.values()) settle(error);
        this.#waiting.clear();
    }

    #receive(response: Buffer): void {
        let [id, code] = [0, status.OK];
        let outcome: Buffer = Buffer.alloc(0);
        for (const reader = new BinaryReader(response); reader.pos < reader.len;) {
            const [field, type] = reader.tag();
            if (field === RESPONSE.id.number) id = Number(reader.uint64());
            else if (field === RESPONSE.statusCode.number) code = reader.int32();
            else if (field === RESPONSE.put.number || field === RESPONSE.error.number)
                outcome = reader.bytes() as Buffer;
            else reader.skip(type);
        }
        const settle = this.#waiting.get(id);
        this.#waiting.delete(id);
        // A node of the last release knows no puts on a stream.
        if (code === status.UNIMPLEMENTED) {
            this.#failedAt = performance.now();
            settle?.(undefined);
            if (!this.#waiting.size) this.close();
        } else {
            settle?.(code === status.OK ? outcome : fromDetail(fromBinary(ErrorDetailSchema, outcome), code));
        }
    }
}

function requestOf(id: number): BinaryWriter {
    return new BinaryWriter().tag(REQUEST.id.number, WireType.Varint).uint64(id);
}
