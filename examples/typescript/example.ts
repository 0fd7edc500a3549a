// example.js SERVERS TOPIC GROUP: writes the key=value words of its input, then consumes until Ctrl-C or SIGTERM.

import { createInterface } from "node:readline";
import { connect } from "highwater-client";

const [servers, topic, group] = process.argv.slice(2);
await using log = await connect({ servers });

for await (const line of createInterface(process.stdin)) {
    const words = line.match(/\S+/g) ?? [];
    for (const [key, ...value] of words.map((word) => word.split("="))) await log.send(topic, value.join("="), { key });
    await log.flush();
    console.log(`wrote ${words.length}`);
}

for await (const { key, value } of log.consume(topic, { group, stopOnSignals: true })) {
    console.log(`${key ?? ""} ${value ?? ""}`);
    // The work: a second for each dot. It may block the event loop.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000 * (`${value}`.split(".").length - 1));
}
