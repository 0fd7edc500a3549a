// All that the package exports.

/// <reference types="node" preserve="true" />

export { Client, connect } from "./client.js";
export type { ConnectOptions, PutOptions, TopicOptions, TransactionOptions, Writes } from "./client.js";
export {
    AccessDenied,
    AlreadyExists,
    Closed,
    Fenced,
    HighwaterError,
    InvalidProfile,
    InvalidRequest,
    KeyChanged,
    NotFound,
    OffsetOutOfRange,
    RecordsLost,
    Reject,
    TooLarge,
    TransactionAborted,
    Unauthenticated,
    Unavailable,
    Unsupported,
} from "./errors.js";
export type { ConsumeOptions, Consumer } from "./member.js";
export type { Method } from "./nodes.js";
export type { History, Page, ReadOptions } from "./reading.js";
export { isErasure, textHeaders } from "./records.js";
export type { Data, Headers, NewHeaders, RecordOptions, Start, StoredRecord, Written } from "./records.js";
export type { Stoppable } from "./stop.js";
export * as v1 from "./v1.js";
export type { Abortable } from "./waiting.js";
export type { Message, WorkOptions } from "./worker.js";
