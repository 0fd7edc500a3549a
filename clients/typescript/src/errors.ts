// One error class for each cause that a program acts on, and the decision whether a failed call is repeated.

import { BinaryReader } from "@bufbuild/protobuf/wire";
import { status, type ServiceError } from "@grpc/grpc-js";
import type { ErrorDetail } from "./v1.js";

/** The base of all errors. Its text is the node's message. */
export class HighwaterError extends Error {
    /** The node's name for the error, such as `UNKNOWN_QUEUE`, or else gRPC's name for the status. */
    readonly code: string;

    constructor(message: string, code = "") {
        super(message);
        this.name = new.target.name;
        this.code = code;
    }
}

/** The cluster has not answered within the timeout. The call may still have taken effect. */
export class Unavailable extends HighwaterError {}
/** The topic, queue or group does not exist. */
export class NotFound extends HighwaterError {}
/** Something with that name exists. */
export class AlreadyExists extends HighwaterError {}
/** The node refuses the request or the record, and would refuse it again. */
export class InvalidRequest extends HighwaterError {}
/** The record exceeds the topic's `max.message.bytes`. */
export class TooLarge extends InvalidRequest {}
/** The login is missing, wrong or expired. */
export class Unauthenticated extends HighwaterError {}
/** The user lacks a right. */
export class AccessDenied extends HighwaterError {}
/** The key has a newer record, so nothing was written. Read the key again, and decide again. */
export class KeyChanged extends HighwaterError {}
/** The offset or the cursor is not in the log any more. */
export class OffsetOutOfRange extends HighwaterError {}
/** Retention has deleted records before the group has read them. */
export class RecordsLost extends HighwaterError {}
/** Another process has taken over this instance id or transactional id. This process must stop. */
export class Fenced extends HighwaterError {}
/** The transaction has timed out, or its consumer has lost its partitions. It had no effect, and can be repeated. */
export class TransactionAborted extends HighwaterError {}
/** A node's version lacks the feature. */
export class Unsupported extends HighwaterError {}
/** The profile cannot be used. */
export class InvalidProfile extends HighwaterError {}
/** The client, the consumer or the transaction has ended. */
export class Closed extends HighwaterError {}

/** A worker's handler throws this for a message that can never be processed. It becomes a dead letter at once. */
export class Reject extends Error {
    override name = "Reject";
}

const BY_CODE = new Map([
    ["MESSAGE_TOO_LARGE", TooLarge],
    ["OFFSET_MISMATCH", KeyChanged],
    ["OFFSET_OUT_OF_RANGE", OffsetOutOfRange],
    ["FENCED_INSTANCE", Fenced],
    ["PRODUCER_FENCED", Fenced],
    ["TRANSACTION_ABORTED", TransactionAborted],
    ["UNKNOWN_TOPIC_OR_PARTITION", NotFound],
    ["ACCESS_DENIED", AccessDenied],
]);
const BY_STATUS = new Map([
    [status.NOT_FOUND, NotFound],
    [status.ALREADY_EXISTS, AlreadyExists],
    [status.INVALID_ARGUMENT, InvalidRequest],
    [status.UNAUTHENTICATED, Unauthenticated],
    [status.PERMISSION_DENIED, AccessDenied],
    [status.UNIMPLEMENTED, Unsupported],
]);
// A proxy can cause the last three if a node dies during a call.
const TRANSIENT = [status.UNAVAILABLE, status.DEADLINE_EXCEEDED, status.INTERNAL, status.CANCELLED, status.UNKNOWN];

/** Returns `Unavailable` for every failure that a retry can mend. @internal */
export function fromStatus(failure: ServiceError): HighwaterError {
    const name = status[failure.code];
    const { code, retriable } = errorInfo(failure) ?? { code: name, retriable: TRANSIENT.includes(failure.code) };
    return new (kindOf(code, retriable, failure.code))(failure.details || name, code);
}

/** @internal */
export function fromDetail({ code, message, retriable }: ErrorDetail, statusCode = status.UNKNOWN): HighwaterError {
    return new (kindOf(code, retriable, statusCode))(message, code);
}

function kindOf(code: string, isRetriable: boolean, statusCode: status): typeof HighwaterError {
    return isRetriable ? Unavailable : (BY_CODE.get(code) ?? BY_STATUS.get(statusCode) ?? HighwaterError);
}

/** Reads the google.rpc.ErrorInfo in a google.rpc.Status. Four fields are not worth stubs for Google's protos. */
function errorInfo(failure: ServiceError): { code: string; retriable: boolean } | undefined {
    const text = (message: Uint8Array, field: number) => Buffer.concat(fields(message, field)).toString();
    try {
        const details = failure.metadata.get("grpc-status-details-bin").flatMap((each) => fields(each as Buffer, 3));
        const [info] = details
            .filter((any) => text(any, 1).endsWith("/google.rpc.ErrorInfo"))
            .flatMap((any) => fields(any, 2));
        if (!info) return undefined;
        const retriable = fields(info, 3).some((entry) => text(entry, 1) === "retriable" && text(entry, 2) === "true");
        return { code: text(info, 1), retriable };
    } catch {
        return undefined; // The status alone decides.
    }
}

function fields(message: Uint8Array, wanted: number): Uint8Array[] {
    const found = [];
    for (const reader = new BinaryReader(message); reader.pos < reader.len;) {
        const [field, type] = reader.tag();
        if (field === wanted) found.push(reader.bytes());
        else reader.skip(type);
    }
    return found;
}
