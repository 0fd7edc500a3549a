// Begins and ends the transactions of one transactional id, one after another.

import { Fenced, HighwaterError, TransactionAborted, Unavailable } from "./errors.js";
import type { Member } from "./member.js";
import type { Attempts, Nodes } from "./nodes.js";
import { TransactionService, type TransactionHandle } from "./v1.js";
import { abortable, type Abortable } from "./waiting.js";
import { Writer } from "./writer.js";

const ABORT_MS = 10_000;

const { endTransaction, initTransactions } = TransactionService.method;

interface End {
    transaction?: TransactionHandle;
    commit?: boolean;
}

interface Terms extends Abortable {
    member?: Member;
    timeoutMs: number;
}

export class TransactionalId {
    readonly #nodes: Nodes;
    readonly #name: string;
    #turn = Promise.resolve();
    #next?: TransactionHandle;
    #timeoutMs = 0;
    // A transaction whose end has not been confirmed. Taking the id over again instead would fence a successor.
    #unended?: End;
    #fenced?: Fenced;

    constructor(nodes: Nodes, name: string) {
        this.#nodes = nodes;
        this.#name = name;
    }

    async transact<T>(terms: Terms, block: (writer: Writer) => T): Promise<Awaited<T>> {
        terms.member?.beginTransaction();
        const earlier = this.#turn;
        let release!: () => void;
        const released = new Promise<void>((resolve) => (release = resolve));
        this.#turn = earlier.then(() => released);
        try {
            await abortable(earlier, terms.signal);
            const result = await this.#run(terms, block);
            terms.member?.endTransaction(true);
            return result;
        } catch (error) {
            if (error instanceof Fenced) this.#fenced = error;
            terms.member?.endTransaction(false);
            throw error;
        } finally {
            release();
        }
    }

    async #run<T>({ member, timeoutMs, signal }: Terms, block: (writer: Writer) => T): Promise<Awaited<T>> {
        const transaction = await this.#begin(timeoutMs, member !== undefined, signal);
        const writer = new Writer(this.#nodes, transaction);
        let result: Awaited<T>;
        let hasOffsets: boolean | undefined;
        try {
            result = await block(writer);
            await writer.finish(signal);
            hasOffsets = await member?.commitIn(transaction, signal);
            signal?.throwIfAborted();
        } catch (error) {
            writer.close();
            await this.#abort(transaction);
            throw error;
        }
        try {
            // A node refuses to commit an empty transaction.
            if (hasOffsets || writer.isUsed) await this.#end({ transaction, commit: true }, { signal });
        } catch (error) {
            if (error instanceof TransactionAborted) await this.#abort(transaction);
            throw error;
        }
        return result;
    }

    async #begin(timeoutMs: number, hasConsumer: boolean, signal?: AbortSignal): Promise<TransactionHandle> {
        if (this.#fenced) throw this.#fenced;
        let isCommittedLate = this.#unended?.commit;
        try {
            if (this.#unended) await this.#end(this.#unended, { signal });
        } catch (error) {
            if (!(error instanceof TransactionAborted)) throw error;
            await this.#end({ transaction: this.#next }, { signal });
            isCommittedLate = false;
        }
        // The consumer has polled while that commit was open, so its page may have records that are now committed.
        if (isCommittedLate && hasConsumer) {
            throw new TransactionAborted("the transaction before this one was committed only now");
        }
        if (!this.#next) {
            const request = { transactionalId: this.#name, timeoutMs };
            this.#next = (await this.#nodes.call(initTransactions, request, { signal })).next;
            this.#timeoutMs = timeoutMs;
        }
        if (timeoutMs !== this.#timeoutMs)
            throw new RangeError(`all transactions of '${this.#name}' must have the same timeoutMs`);
        return this.#next!;
    }

    /** The caller reports the cause of the abort. If the abort fails too, the next transaction repeats it. */
    async #abort(transaction: TransactionHandle): Promise<void> {
        await this.#end({ transaction }, { timeoutMs: ABORT_MS }).catch((error) => {
            if (error instanceof Fenced) throw error;
        });
    }

    async #end(request: End, attempts: Attempts): Promise<void> {
        this.#unended = request;
        try {
            this.#next = (await this.#nodes.call(endTransaction, request, attempts)).next;
            this.#unended = undefined;
        } catch (error) {
            const isOpen =
                !(error instanceof HighwaterError) ||
                error instanceof Unavailable ||
                error instanceof TransactionAborted;
            // For example, the cluster has forgotten an id that was idle for days.
            if (!isOpen) this.#next = this.#unended = undefined;
            throw error;
        }
    }
}
