// Ends the loop of a consumer or a worker: at a call, at an AbortSignal, or at a signal of the process.

import { onAbort } from "./waiting.js";

const PROCESS_SIGNALS = ["SIGINT", "SIGTERM"];
const listening = new Set<Stop>();

/** What ends a loop, without an error, once its current work is finished. */
export interface Stoppable {
    /** Stops the loop. */
    signal?: AbortSignal;
    /** Whether SIGINT and SIGTERM stop the loop. A second signal has its usual effect. */
    stopOnSignals?: boolean;
}

export class Stop {
    readonly #controller = new AbortController();

    get isSet(): boolean {
        return this.#controller.signal.aborted;
    }

    set(): void {
        this.#controller.abort();
    }

    /** Listens until the returned function is called. */
    listen({ signal, stopOnSignals }: Stoppable): () => void {
        const forget = onAbort([signal], () => this.set());
        if (stopOnSignals) {
            if (!listening.size) for (const name of PROCESS_SIGNALS) process.on(name, stopAll);
            listening.add(this);
        }
        return () => {
            forget();
            release(this);
        };
    }

    /** Gives the work up if it is still running some time after the stop. */
    async unlessSet<T>(graceMs: number, work: (signal: AbortSignal) => Promise<T>): Promise<T | undefined> {
        const late = new AbortController();
        let timer: NodeJS.Timeout | undefined;
        const forget = onAbort([this.#controller.signal], () => (timer = setTimeout(() => late.abort(), graceMs)));
        try {
            return await work(late.signal);
        } catch (error) {
            if (late.signal.aborted && error === late.signal.reason) return undefined;
            throw error;
        } finally {
            forget();
            clearTimeout(timer);
        }
    }
}

function stopAll(): void {
    for (const stop of listening) {
        release(stop);
        stop.set();
    }
}

function release(stop: Stop): void {
    listening.delete(stop);
    if (!listening.size) for (const name of PROCESS_SIGNALS) process.off(name, stopAll);
}
