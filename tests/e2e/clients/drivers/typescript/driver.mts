// The driver for the TypeScript client. ../../README.md specifies its roles.

import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import * as highwater from "highwater-client";

/** The failure of a handler. */
class Handler extends Error {
    override name = "Handler";
}

let log: highwater.Client;

const say = (...words: unknown[]) => process.stdout.write(`${words.join(" ")}\n`);
const valueOf = (word: string) => (word.startsWith("*") ? "x".repeat(Number(word.slice(1))) : word);
const wordsOf = ({ key, value }: highwater.StoredRecord) =>
    `${key ?? ""} ${value && value.length > 1000 ? `*${value.length}` : (value ?? "")}`;

async function* lines(): AsyncGenerator<string[]> {
    for await (const line of createInterface(process.stdin)) yield line.split(" ");
}

async function writeOne(topic: string, key: string, value: string): Promise<void> {
    const signal = value.startsWith("!") ? AbortSignal.timeout(1) : undefined;
    try {
        const { partition, offset } = await log.write(topic, signal ? value.slice(1) : valueOf(value), { key, signal });
        if (!signal) say("acked", key, value, partition, offset);
    } catch (error) {
        if (error instanceof highwater.HighwaterError) say("failed", key, value, error.name);
        else if (error !== signal?.reason) throw error;
    }
    if (signal) say("cancelled", key, value.slice(1));
}

const roles: Record<string, (...words: string[]) => Promise<void>> = {
    async write(topic) {
        const turns = new Map<string, Promise<void>>();
        for await (const [key, value] of lines()) {
            const earlier = turns.get(key) ?? Promise.resolve();
            turns.set(
                key,
                earlier.then(() => writeOne(topic, key, value)),
            );
        }
        await Promise.all(turns.values());
    },

    async send(topic) {
        for await (const [key, value] of lines()) await log.send(topic, valueOf(value), { key });
        await log.flush();
        say("flushed");
    },

    async read(topic, offset) {
        for await (const record of log.read(topic, { start: BigInt(offset) })) say("record", wordsOf(record));
    },

    async consume(topic, group, leaseMs, workMs, failing?: string) {
        for await (const record of log.consume(topic, { group, leaseMs: Number(leaseMs), stopOnSignals: true })) {
            if (failing && record.value?.toString() === failing) throw new Handler(failing);
            // The work blocks the event loop, which is the harder case for the client.
            Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(workMs));
            say("processed", wordsOf(record));
        }
    },

    async copy(source, target, group) {
        const consumer = log.consume(source, { group, instanceId: group, stopOnSignals: true });
        let number = 0;
        for await (const page of consumer.pages()) {
            const copyPage = async (transaction: highwater.Writes) => {
                for (const { key, value } of page) await transaction.send(target, value, { key });
                if (++number !== 2) return;
                await transaction.flush();
                throw new Handler();
            };
            try {
                await log.transaction(group, copyPage, { consumer });
                say("copied", page.length);
            } catch (error) {
                if (!(error instanceof Handler || error instanceof highwater.TransactionAborted)) throw error;
                say("aborted");
            }
        }
    },

    async count(topic) {
        for await (const [key, value] of lines()) {
            if (value === "erase") await log.erase(topic, key);
            for (let history: highwater.History | undefined; ;) {
                history = await log.history(topic, key, { since: history });
                try {
                    await log.append(topic, key, String(history.records.length), { ifUnchanged: history });
                    say("counted", key, history.records.length);
                    break;
                } catch (error) {
                    if (!(error instanceof highwater.KeyChanged)) throw error;
                }
            }
        }
    },

    async watch(topic, count) {
        const keys = Array.from({ length: Number(count) }, (_, key) => String(key));
        const print = async () => {
            for await (const record of log.watch(topic, keys)) say("changed", wordsOf(record));
        };
        await Promise.all([print(), roles.write(topic)]);
    },

    async put(queue) {
        for await (const [, value] of lines()) {
            await log.put(queue, value);
            say("put", value);
        }
    },

    async burst(queue) {
        const putOne = ([, value]: string[]) =>
            log.put(queue, valueOf(value)).then(
                () => say("put", value),
                (error) => say("failed", value, error.name),
            );
        const all = [];
        for await (const line of lines()) all.push(line);
        await Promise.all(all.map(putOne));
    },

    async work(queue, leaseMs, workMs) {
        const handle = async ({ body, attempt }: highwater.Message) => {
            const value = body.toString();
            if (value === "poison") throw new highwater.Reject("it is poison");
            if (value === "bad" || (value === "flaky" && attempt === 1)) throw new Handler("it is bad");
            // Even a timer of 0 ms would make it a slow handler.
            if (Number(workMs)) await setTimeout(Number(workMs));
            say("worked", value);
        };
        await log.work(queue, handle, { attempts: 2, leaseMs: Number(leaseMs), stopOnSignals: true });
    },
};

// It never calls `process.exit`, so each scenario also shows that a closed client lets the process end.
try {
    const [role, ...words] = process.argv.slice(2);
    await using client = await highwater.connect({
        rack: process.env.DRIVER_RACK,
        compress: "DRIVER_COMPRESS" in process.env,
    });
    log = client;
    await roles[role](...words);
} catch (error) {
    if (!(error instanceof highwater.HighwaterError || error instanceof Handler)) throw error;
    say("error", error.name, error.message);
    process.exitCode = 1;
    process.stdin.destroy();
}
