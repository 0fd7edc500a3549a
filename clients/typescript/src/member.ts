// A member of a consumer group: which records of its page are finished, and when it commits them.
//
// It polls with `manualCommit`, so a record is committed only after the program has finished it. The answer to that poll
// divides its partitions into parts. Each part then has a poll waiting at the node with its records, also while the
// program works. Commits follow the clock, and not the pages.
//
// Invariant: committed ≤ finished ≤ handed out ≤ the length of the page.
// Invariant: a poll that does not continue is sent only when all finished records are committed, or can no longer be.

import { setImmediate } from "node:timers/promises";
import { MESSAGE_BYTES_MAX } from "./connections.js";
import { Closed, fromDetail, HighwaterError, InvalidRequest, RecordsLost, TransactionAborted } from "./errors.js";
import type { Attempts, Nodes } from "./nodes.js";
import { startPosition, type Start, type StoredRecord } from "./records.js";
import { Stop, type Stoppable } from "./stop.js";
import { RecordService, type PollResponse, type TransactionHandle } from "./v1.js";
import { abortable, isEventLoopDue, shareEventLoop } from "./waiting.js";
import { decodePage, type Decoded } from "./wire.js";

const POLL_WAIT_MS = 2000;
// Bounds the work that a crash repeats.
const COMMIT_MS = 1000;
// A join that was given up could be executed after the member has left. Its partitions would then wait for a lease.
const STOP_GRACE_MS = 400;
const LEAVE_MS = 10_000;
// The most that a node returns.
export const BACKLOG_PAGE_RECORDS = 10_000;
// Stands for a poll of all parts.
const WHOLE_MEMBER = -1;

const { commit, poll } = RecordService.method;

type Polled = Decoded<PollResponse>;

interface Source {
    part: number;
    nodeId: bigint;
    token: string;
}

/** The parts each have one poll on its way, or among the answers. */
interface Parts {
    polling: AbortController;
    answers: { source: Source; polled: Promise<Polled> }[];
    wake(): void;
}

/** How a process takes part in a group. */
export interface ConsumeOptions extends Stoppable {
    /** The members of a group share the partitions. */
    group: string;
    /** Where the group begins in a partition that it has never read. By default `"earliest"`. */
    start?: Start;
    /** A name that a restarted process keeps, so that it has its partitions at once after a crash. */
    instanceId?: string;
    /** The time that one record may take, by default five minutes. After a crash, the other members wait this long. */
    leaseMs?: number;
    /** The size of a page. By default, `pages` returns 500 records or 1 MB. */
    maxRecords?: number;
    /** Gets `RecordsLost`, and the errors of single partitions, which otherwise end the loop. */
    onError?: (error: HighwaterError) => unknown;
}

/**
 * A member of a group, for one `for await` loop. A record is finished when the loop asks for the next one.
 *
 * Finished records are committed every second, and when the loop ends. The record at which `break` or an exception
 * leaves the loop is not finished, and comes again.
 */
export interface Consumer extends AsyncIterable<StoredRecord> {
    /** Loops over pages instead of records. A page is finished as a whole, and must take less than the lease. */
    pages(): AsyncIterable<StoredRecord[]>;
    /** Ends the loop once its current record is finished. */
    stop(): void;
}

/** @internal */
export class Member implements Consumer {
    readonly #nodes: Nodes;
    readonly #options: ConsumeOptions;
    /** The client's members whose loops run. */
    readonly #running: Set<Member>;
    readonly #request;
    readonly #stop = new Stop();
    #advancing: Promise<unknown> = Promise.resolve();
    #leaving?: Promise<void>;
    #hasStarted = false;
    #page: StoredRecord[] = [];
    #committed = 0;
    #finished = 0;
    #handedOut = 0;
    #commitAt = 0;
    /** The poll that the page has come from, with the token of its response. */
    #source: Source = { part: WHOLE_MEMBER, nodeId: 0n, token: "" };
    /** By part, the token of the last page that is finished but not committed. It also covers the pages before it. */
    readonly #uncommitted = new Map<number, string>();
    #parts?: Parts;
    /** The size of the parts' pages. */
    #partRecords?: number;

    constructor(nodes: Nodes, topics: string[], options: ConsumeOptions, running: Set<Member>) {
        const { group, start, instanceId, leaseMs = 300_000, maxRecords } = options;
        this.#nodes = nodes;
        this.#options = options;
        this.#running = running;
        this.#partRecords = maxRecords;
        this.#request = {
            group,
            topics,
            instanceId,
            maxRecords,
            token: "",
            start: startPosition(start),
            leaseMs: Math.max(1, Math.ceil(leaseMs)),
            manualCommit: true,
            waitMs: POLL_WAIT_MS,
            maxMessageBytes: MESSAGE_BYTES_MAX,
            clientId: "highwater-client-typescript",
            wantsParts: true,
            rack: nodes.rack,
        };
    }

    [Symbol.asyncIterator](): AsyncIterator<StoredRecord> {
        // The program sees no pages, so their size is ours to choose.
        this.#partRecords ||= BACKLOG_PAGE_RECORDS;
        return this.#loop(() => this.#page[this.#handedOut++]);
    }

    pages(): AsyncIterable<StoredRecord[]> {
        return this.#loop(() => {
            this.#handedOut = this.#page.length;
            return this.#page.slice(this.#finished);
        });
    }

    stop(): void {
        this.#stop.set();
    }

    /** Commits what is finished, and hands the partitions over. */
    leave(): Promise<void> {
        this.stop();
        // The loop reports a failure of its own call.
        return (this.#leaving ??= this.#advancing.catch(() => {}).then(() => this.#leave()));
    }

    /** After an abort, the program still holds records that will come again. Their results would be written twice. */
    beginTransaction(): void {
        if (this.#handedOut) return;
        throw new InvalidRequest(
            "the consumer has no current record: after an abort, continue its loop, which brings the records again",
        );
    }

    /** Adds the records that were handed out to a transaction. Returns whether there were any. */
    async commitIn(transaction: TransactionHandle, signal?: AbortSignal): Promise<boolean> {
        if (this.#handedOut === this.#committed) return false;
        const request = { ...this.#commitRequest(this.#handedOut), transaction };
        try {
            await this.#commitEarlierPages({ signal });
            await this.#nodes.call(commit, request, { signal });
            return true;
        } catch (error) {
            if (!isLostMember(error)) throw error;
            throw new TransactionAborted(`another member may have the consumed records: ${error.message}`, error.code);
        }
    }

    endTransaction(isCommitted: boolean): void {
        if (isCommitted) this.#committed = this.#finished = this.#handedOut;
        else this.#dropPages();
    }

    async *#loop<T>(handOut: () => T): AsyncGenerator<T, void> {
        if (this.#hasStarted) throw new Closed("a consumer serves one loop: call consume again");
        this.#hasStarted = true;
        this.#running.add(this);
        const forget = this.#stop.listen(this.#options);
        try {
            while (!this.#stop.isSet) {
                if (this.#finished === this.#page.length || this.#isCommitDue) {
                    await (this.#advancing = this.#stop.unlessSet(STOP_GRACE_MS, (signal) => this.#advance(signal)));
                    if (this.#stop.isSet) break;
                }
                yield handOut();
                this.#finished = this.#handedOut;
                if (isEventLoopDue()) await shareEventLoop();
            }
        } finally {
            await this.leave().finally(forget);
            this.#running.delete(this);
        }
    }

    get #isCommitDue(): boolean {
        return performance.now() >= this.#commitAt;
    }

    #scheduleCommit(): void {
        this.#commitAt = performance.now() + Math.min(COMMIT_MS, this.#request.leaseMs / 4);
    }

    /** The next poll starts at the group's offsets. */
    #dropPages(): void {
        this.#parts?.polling.abort();
        this.#parts = undefined;
        this.#page = [];
        this.#committed = this.#finished = this.#handedOut = 0;
    }

    #noteFinishedPage(): void {
        if (this.#committed === this.#finished || this.#finished < this.#page.length) return;
        this.#uncommitted.set(this.#source.part, this.#source.token);
        this.#committed = this.#finished;
    }

    /** Commits if that is due, and waits until there are records. */
    async #advance(signal: AbortSignal): Promise<void> {
        while (!this.#stop.isSet) {
            if (this.#finished === this.#page.length) await this.#turnPage(signal);
            else if (this.#isCommitDue) await this.#commit(signal);
            else return;
        }
    }

    async #turnPage(signal: AbortSignal): Promise<void> {
        this.#noteFinishedPage();
        if (this.#isCommitDue || !this.#parts) await this.#commit(signal);
        const parts = this.#parts;
        if (!parts) {
            const whole = { part: WHOLE_MEMBER, nodeId: 0n, token: this.#request.token };
            return this.#accept(whole, await this.#poll(whole, signal), signal);
        }
        if (!parts.answers.length) {
            const answered = new Promise<void>((resolve) => (parts.wake = resolve));
            const timer = this.#uncommitted.size
                ? setTimeout(parts.wake, this.#commitAt - performance.now())
                : undefined;
            await abortable(answered, signal).finally(() => clearTimeout(timer));
        }
        const answer = parts.answers.shift();
        if (!answer) return;
        const polled = await answer.polled;
        if (polled.response.isContinued) await this.#accept(answer.source, polled, signal);
        else this.#dropPages();
    }

    /** Commits all that is finished. Renews the lease unless a poll follows. */
    async #commit(signal: AbortSignal): Promise<void> {
        const attempts = { timeoutMs: Infinity, signal };
        try {
            await this.#commitEarlierPages(attempts);
            if (this.#finished < this.#page.length) {
                const request = { ...this.#commitRequest(this.#finished), renew: true };
                const { shouldPoll } = await this.#nodes.call(commit, request, attempts);
                this.#committed = this.#finished;
                if (shouldPoll) this.#dropPages();
            }
        } catch (error) {
            if (!isLostMember(error)) throw error;
            this.#uncommitted.clear();
            this.#dropPages();
        }
        this.#scheduleCommit();
    }

    async #commitEarlierPages(attempts: Attempts): Promise<void> {
        for (const [part, token] of this.#uncommitted) {
            await this.#nodes.call(commit, { group: this.#request.group, token }, attempts);
            this.#uncommitted.delete(part);
        }
    }

    async #poll({ part, nodeId, token }: Source, signal: AbortSignal): Promise<Polled> {
        const ofPart = part === WHOLE_MEMBER ? {} : { continues: true, maxRecords: this.#partRecords };
        const request = { ...this.#request, token, ...ofPart };
        return decodePage(
            poll.output,
            await this.#nodes.callForBytes(poll, request, { timeoutMs: Infinity, nodeId, signal }),
        );
    }

    #pollPart(parts: Parts, source: Source): void {
        const polled = this.#poll(source, parts.polling.signal);
        const announce = () => {
            parts.answers.push({ source, polled });
            parts.wake();
        };
        polled.then(announce, announce);
    }

    async #accept(source: Source, { records, response: polled }: Polled, signal: AbortSignal): Promise<void> {
        if (!this.#uncommitted.size) this.#scheduleCommit();
        this.#source = { ...source, token: polled.token };
        this.#page = [];
        this.#committed = this.#finished = this.#handedOut = 0;
        // Only this token stands for all partitions.
        if (source.part === WHOLE_MEMBER) this.#request.token = polled.token;
        const { group, onError } = this.#options;
        if (polled.leaseExpired) {
            this.#nodes.warn(
                `the lease in group ${group} has expired, so records may come again: raise leaseMs for a slow handler`,
            );
        }
        const errors = polled.errors.filter(({ retriable }) => !retriable).map((detail) => fromDetail(detail));
        if (polled.lostRecords) {
            const loss = `retention has deleted ${polled.lostRecords} records before group ${group} has read them`;
            errors.unshift(
                new RecordsLost(`${loss}; to go on without them, reset the group's offsets, or pass onError`),
            );
        }
        for (const error of errors) {
            if (!onError) throw error;
            // It may close the client, which waits for this poll. The signal then ends the wait.
            await abortable(Promise.resolve(onError(error)), signal);
        }
        if (this.#parts) {
            this.#pollPart(this.#parts, this.#source);
        } else if (polled.parts.length) {
            const parts = (this.#parts = { polling: new AbortController(), answers: [], wake() {} });
            polled.parts.forEach(({ nodeId, token }, part) => this.#pollPart(parts, { part, nodeId, token }));
        }
        // The requests leave first, so that the nodes work while this process does.
        await setImmediate();
        this.#page = records();
    }

    async #leave(): Promise<void> {
        if (!this.#request.token) return;
        const deadline = performance.now() + LEAVE_MS;
        const inTime = () => ({ timeoutMs: deadline - performance.now() });
        // A whole page gets a call of its own, because the call that leaves commits only the offsets that it names.
        this.#noteFinishedPage();
        const request = { ...this.#commitRequest(this.#finished), leave: true, abandon: true };
        this.#dropPages();
        try {
            await this.#commitEarlierPages(inTime());
            await this.#nodes.call(commit, request, inTime());
        } catch (error) {
            const { group } = this.#request;
            this.#nodes.warn(
                `cannot leave group ${group}, so the finished records of the last second may come again: ${error}`,
            );
        }
    }

    /** Commits the first records of the page. */
    #commitRequest(count: number) {
        const abandon = count < this.#page.length;
        const ends = new Map<string, { topic: string; partition: number; offset: bigint }>();
        for (const { topic, partition, offset } of abandon ? this.#page.slice(this.#committed, count) : []) {
            ends.set(`${topic}/${partition}`, { topic, partition, offset: offset + 1n });
        }
        return { group: this.#request.group, token: this.#source.token, abandon, offsets: [...ends.values()] };
    }
}

function isLostMember(error: unknown): error is HighwaterError {
    return error instanceof HighwaterError && ["FENCED_MEMBER", "UNKNOWN_MEMBER"].includes(error.code);
}
