// Finds the addresses, certificates and login of a cluster, as the command line does.

import { readFileSync, statSync } from "node:fs";
import { isIP } from "node:net";
import { dirname, resolve } from "node:path";
import { checkServerIdentity, createSecureContext, type SecureContext } from "node:tls";
import { credentials, Metadata, type ChannelCredentials, type ChannelOptions } from "@grpc/grpc-js";
import { parse, TomlError } from "smol-toml";
import { InvalidProfile } from "./errors.js";

const PORT = 7400;
const TEXTS = ["ca", "certificate", "key", "user", "password", "token_file"] as const;
const NEEDS = { certificate: ["key"], key: ["certificate", "ca"], user: ["password"], password: ["user"] };
// An identity provider replaces the file long before its token expires.
const TOKEN_REUSE_MS = 1000;

type Table = { servers: string[] } & { [name in (typeof TEXTS)[number]]?: string };

export class Profile {
    servers = ["127.0.0.1"];
    #tls: SecureContext | undefined;
    #authorization = "";
    #tokenFile = "";
    #tokenReadAt = 0;

    constructor(servers?: string | readonly string[], path?: string) {
        path ||= process.env.HIGHWATER_PROFILE;
        try {
            if (path) this.#read(path);
        } catch (error) {
            // The parser's message quotes the lines around the mistake, which may have the password.
            const cause =
                error instanceof TomlError ? `line ${error.line} is not valid TOML` : (error as Error).message;
            throw new InvalidProfile(`cannot use the profile ${path}: ${cause}`);
        }
        const given = servers || process.env.HIGHWATER_SERVER || this.servers;
        const names = (typeof given === "string" ? given.split(",") : given).map((name) => name.trim()).filter(Boolean);
        if (!names.length || names.some((name) => name.includes("://"))) {
            throw new TypeError("give the servers as HOST:PORT, without a scheme; TLS comes from a profile");
        }
        this.servers = names.map((name) => (name.includes(":") && !name.endsWith("]") ? name : `${name}:${PORT}`));
    }

    /** Returns how to secure a channel to `HOST:PORT`. */
    security(address: string): [ChannelCredentials, ChannelOptions] {
        if (!this.#tls) return [credentials.createInsecure(), {}];
        const host = address.slice(0, address.lastIndexOf(":")).replace(/^\[(.*)\]$/, "$1");
        const checked = credentials.createFromSecureContext(this.#tls, {
            checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
        });
        // grpc-js sends the host as the server's name, and Node.js refuses an IP address there.
        return [checked, isIP(host) ? { "grpc.ssl_target_name_override": "highwater.invalid" } : {}];
    }

    /** Returns the headers of a call. */
    metadata(): Metadata {
        if (this.#tokenFile && performance.now() > this.#tokenReadAt + TOKEN_REUSE_MS) {
            this.#tokenReadAt = performance.now();
            try {
                this.#authorization = bearer(this.#tokenFile);
            } catch {
                // The file is being replaced, and the last token may still be valid.
            }
        }
        const metadata = new Metadata();
        if (this.#authorization) metadata.set("authorization", this.#authorization);
        return metadata;
    }

    #read(path: string): void {
        const text = readFileSync(path, "utf8").replace(/^\uFEFF/, "");
        const table = checked(parse(text));
        if (table.password !== undefined || text.includes("PRIVATE KEY-----")) checkSecret(path);
        this.servers = table.servers;
        if (table.ca !== undefined) {
            const [ca, key, certificate] = [table.ca, table.key, table.certificate].map((each) =>
                pem(each, dirname(path)),
            );
            this.#tls = createSecureContext({ ca, key, cert: certificate });
        }
        if (table.user !== undefined) {
            this.#authorization = `Basic ${Buffer.from(`${table.user}:${table.password}`).toString("base64")}`;
        }
        if (table.token_file !== undefined) {
            this.#tokenFile = resolve(dirname(path), table.token_file);
            this.#authorization = bearer(this.#tokenFile);
        }
    }
}

function checked(table: Record<string, unknown>): Table {
    const { servers, ...texts } = table;
    for (const [name, value] of Object.entries(texts)) {
        if (!TEXTS.some((text) => text === name))
            throw new Error(`${name} is unknown; there are servers, ${TEXTS.join(", ")}`);
        if (typeof value !== "string") throw new Error(`${name} has the wrong type`);
    }
    if (!Array.isArray(servers) || !servers.length || servers.some((server) => typeof server !== "string")) {
        throw new Error("servers takes a list of host:port");
    }
    for (const [name, needs] of Object.entries(NEEDS)) {
        const missing = needs.find((needed) => !(needed in table));
        if (name in table && missing) throw new Error(`it has ${name}, but no ${missing}`);
    }
    if ("password" in table && "token_file" in table) throw new Error("it has both a password and a token_file");
    return table as Table;
}

function checkSecret(path: string): void {
    if (process.platform !== "win32" && statSync(path).mode & 0o004) {
        throw new Error(`every user of this machine can read the secret in ${path}: run \`chmod o-r\` on it`);
    }
}

function pem(value: string | undefined, folder: string): Buffer | undefined {
    if (value === undefined) return undefined;
    if (value.includes("-----BEGIN")) return Buffer.from(value);
    const text = readFileSync(resolve(folder, value));
    if (text.includes("PRIVATE KEY-----")) checkSecret(resolve(folder, value));
    if (!text.includes("-----BEGIN")) throw new Error(`${value} is not in the PEM format`);
    return text;
}

function bearer(path: string): string {
    const token = readFileSync(path, "utf8").trim();
    if (!/^[ -~]+$/.test(token)) throw new Error(`${path} contains no login token`);
    return `Bearer ${token}`;
}
