/** The calls of etcd v3 that the engine uses. Names are those of `etcd-proto.ts`; `grpc-etcd.ts` implements them. */

export interface KeyValue {
  readonly key: string;
  readonly modRevision: number;
  /** How often the key was written. */
  readonly version: number;
  readonly value: Buffer;
  readonly lease: number;
}

export interface KeyRange {
  readonly key: string;
  /** Exclusive. Undefined: only `key`. */
  readonly rangeEnd?: string;
}

export interface RangeRequest extends KeyRange {
  readonly limit?: number;
  readonly sortTarget?: 'MOD';
  readonly keysOnly?: boolean;
  readonly minModRevision?: number;
}

/** Compares the revision at which a key was written last, which is 0 for a missing key. */
export interface Compare {
  readonly key: string;
  readonly result: 'EQUAL' | 'GREATER';
  readonly modRevision: number;
}

export type Operation =
  { readonly put: { readonly key: string; readonly value: Uint8Array; readonly lease?: number } } | { readonly deleteRange: KeyRange };

export interface WatchEvent {
  readonly isDeletion: boolean;
  readonly kv: KeyValue;
}

/** A connection to one etcd server. Calls reject with an error that {@link isRefusal} can classify. */
export interface Etcd {
  /** Linearizable. */
  range(request: RangeRequest, timeoutMs: number): Promise<{ readonly revision: number; readonly kvs: readonly KeyValue[] }>;
  /** Only for writes: an etcd that is over its quota also refuses transactions that only read. @returns Undefined if a comparison failed. */
  txn(compare: readonly Compare[], success: readonly Operation[], timeoutMs: number): Promise<number | undefined>;
  /** Unlike a transaction, it works in an etcd that is over its quota. */
  deleteRange(range: KeyRange, timeoutMs: number): Promise<void>;
  /** @param onEvents Gets whole revisions, in order. @param onEnd Called once at most, also if `startRevision` was compacted. */
  watch(range: KeyRange, startRevision: number, onEvents: (events: readonly WatchEvent[]) => void, onEnd: (error: Error) => void): void;
  /** @returns The lease's lifetime in seconds, which etcd may have raised. */
  grant(lease: number, seconds: number, timeoutMs: number): Promise<number>;
  /** @returns As `grant`; 0 if the lease has expired. */
  keepAlive(lease: number, timeoutMs: number): Promise<number>;
  revoke(lease: number, timeoutMs: number): Promise<void>;
  /** Discards the history of all keys, also those of other users. */
  compact(revision: number, timeoutMs: number): Promise<void>;
  /** `errors` has the alarms of all servers, such as `memberID:1 alarm:NOSPACE`. */
  status(timeoutMs: number): Promise<{ readonly dbSize: number; readonly errors: readonly string[] }>;
  /** The size in bytes at which the server refuses writes. Undefined if it does not tell. */
  quota(timeoutMs: number): Promise<number | undefined>;
  /** Fails all calls that are under way. */
  close(): void;
}

/** PEM texts; an empty one is not used. */
export interface EtcdTls {
  readonly ca: string;
  readonly certificate: string;
  readonly key: string;
}

/** @param endpoint `https://host:port` or `http://host:port`. */
export type ConnectEtcd = (endpoint: string, tls: EtcdTls) => Etcd;

/** Several errors share a gRPC status, so etcd's own client also tells them apart by their texts. */
const REFUSALS = {
  'no-space': 'database space exceeded',
  'too-large': 'request is too large',
  'no-lease': 'requested lease not found',
  forbidden: 'permission denied',
  compacted: 'required revision has been compacted',
} as const;

export const isRefusal = (error: unknown, refusal: keyof typeof REFUSALS): boolean => String(error).includes(REFUSALS[refusal]);

export const isUnchanged = (key: string, seen: KeyValue | undefined): Compare => ({
  key,
  result: 'EQUAL',
  modRevision: seen?.modRevision ?? 0,
});
export const exists = (key: string): Compare => ({ key, result: 'GREATER', modRevision: 0 });
export const putJson = (key: string, value: unknown, lease = 0): Operation => ({
  put: { key, value: Buffer.from(JSON.stringify(value)), lease },
});
