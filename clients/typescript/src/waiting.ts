// Waits that an AbortSignal ends, and the turns that busy loops give to the event loop.

import { setImmediate } from "node:timers/promises";

// A turn of the event loop for each record would cost more than most handlers.
const BUSY_MS_MAX = 5;

const listeners = new WeakMap<AbortSignal, Set<(reason: unknown) => void>>();
let turnAt = 0;

/** For a call that can be given up. */
export interface Abortable {
    /** Gives the call up, which then rejects with the signal's reason. `AbortSignal.timeout` sets a deadline. */
    signal?: AbortSignal;
}

/**
 * Calls the listener at an abort of any of the signals, and at once after an earlier one. Returns its removal.
 *
 * All calls share one event listener on a signal, because Node.js warns of more than ten.
 */
export function onAbort(signals: (AbortSignal | undefined)[], listener: (reason: unknown) => void): () => void {
    const given = signals.filter((signal) => signal !== undefined);
    for (const signal of given) {
        if (signal.aborted) {
            listener(signal.reason);
            continue;
        }
        listeners.set(signal, (listeners.get(signal) ?? new Set()).add(listener));
        signal.addEventListener("abort", notify);
    }
    return () => {
        for (const signal of given) {
            const others = listeners.get(signal);
            others?.delete(listener);
            if (!others?.size) signal.removeEventListener("abort", notify);
        }
    };
}

function notify(this: AbortSignal): void {
    for (const listener of listeners.get(this) ?? []) listener(this.reason);
}

/** Waits for the work, or rejects at an abort. The work itself goes on. */
export function abortable<T>(work: Promise<T>, ...signals: (AbortSignal | undefined)[]): Promise<T> {
    if (!signals.some(Boolean)) return work;
    return new Promise((resolve, reject) => void work.then(resolve, reject).finally(onAbort(signals, reject)));
}

export function sleep(ms: number, ...signals: (AbortSignal | undefined)[]): Promise<void> {
    let forget: () => void;
    let timer: NodeJS.Timeout;
    return new Promise<void>((resolve, reject) => {
        timer = setTimeout(resolve, Math.max(ms, 0));
        forget = onAbort(signals, reject);
    }).finally(() => {
        clearTimeout(timer);
        forget();
    });
}

export function isEventLoopDue(): boolean {
    return performance.now() >= turnAt + BUSY_MS_MAX;
}

/** Lets sockets, timers and signal handlers run, if it is time. Awaiting a settled promise does not do that. */
export async function shareEventLoop(): Promise<void> {
    if (!isEventLoopDue()) return;
    // The first can come before the event loop has looked for input.
    await setImmediate();
    await setImmediate();
    turnAt = performance.now();
}
