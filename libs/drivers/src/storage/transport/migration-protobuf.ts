import protobuf, { type Root } from 'protobufjs';
import { invalid } from '@incus/base/fault.js';

/**
 * The protobuf messages of a migration's control connection, with the field numbers of Incus.
 * Enums are integers and no field is required here, so that messages of newer servers can be decoded.
 */
const SCHEMA = `
  syntax = "proto2";
  message Header {
    optional int32 fs = 1;
    optional int32 criu = 2;
    repeated bytes idmap = 3;
    repeated string snapshotNames = 4;
    repeated Snapshot snapshots = 5;
    optional bool predump = 7;
    optional RsyncFeatures rsyncFeatures = 8;
    optional bool refresh = 9;
    optional ZfsFeatures zfsFeatures = 10;
    optional int64 volumeSize = 11;
    optional BtrfsFeatures btrfsFeatures = 12;
    optional uint32 indexHeaderVersion = 13;
    // Our own fields, which stock servers ignore.
    optional bool hasHoles = 1000;
    optional string liveHardware = 1001;
    optional bool hasChecksums = 1002;
  }
  message Snapshot {
    optional string name = 1;
    repeated ConfigEntry config = 2;
    repeated string profiles = 3;
    optional bool ephemeral = 4;
    repeated Device devices = 5;
    optional int32 architecture = 6;
    optional bool stateful = 7;
    optional int64 createdAtS = 8;
    optional int64 lastUsedAtS = 9;
    optional int64 expiresAtS = 10;
    // Our own field.
    optional uint32 createdAtFractionMs = 1000;
  }
  message ConfigEntry {
    optional string key = 1;
    optional string value = 2;
  }
  message Device {
    optional string name = 1;
    repeated ConfigEntry config = 2;
  }
  message RsyncFeatures {
    optional bool xattrs = 1;
    optional bool delete = 2;
    optional bool compress = 3;
    optional bool bidirectional = 4;
  }
  message ZfsFeatures {
    optional bool compress = 1;
    optional bool migration_header = 2;
    optional bool header_zvols = 3;
  }
  message BtrfsFeatures {
    optional bool migration_header = 1;
    optional bool header_subvolumes = 2;
    optional bool header_subvolume_uuids = 3;
  }
  message Control {
    optional bool success = 1;
    optional string message = 2;
  }
`;

export type WireFeatures = Readonly<Record<string, boolean>>;
export type WireConfig = readonly { readonly key?: string; readonly value?: string }[];

export interface WireSnapshot {
  readonly name?: string;
  readonly config: WireConfig;
  readonly profiles: readonly string[];
  readonly ephemeral?: boolean;
  readonly devices: readonly { readonly name?: string; readonly config: WireConfig }[];
  readonly architecture?: number;
  readonly stateful?: boolean;
  readonly createdAtS?: number;
  readonly createdAtFractionMs?: number | undefined;
  readonly lastUsedAtS?: number;
  readonly expiresAtS?: number;
}

interface WireMessages {
  readonly Header: {
    readonly fs?: number;
    readonly criu?: number;
    readonly idmap: readonly Uint8Array[];
    readonly snapshotNames: readonly string[];
    readonly snapshots: readonly WireSnapshot[];
    readonly predump?: boolean;
    readonly rsyncFeatures?: WireFeatures;
    readonly refresh?: boolean;
    readonly zfsFeatures?: WireFeatures;
    readonly volumeSize?: number;
    readonly btrfsFeatures?: WireFeatures;
    readonly indexHeaderVersion?: number;
    readonly hasHoles?: boolean;
    readonly hasChecksums?: boolean;
    readonly liveHardware?: string;
  };
  readonly Control: { readonly success?: boolean; readonly message?: string };
}

/** Parsed at the first migration instead of the daemon's start. */
let root: Root | undefined;

function typeOf(name: keyof WireMessages): protobuf.Type {
  root ??= protobuf.parse(SCHEMA, { keepCase: true }).root;
  return root.lookupType(name);
}

/** Fields that are undefined are omitted. */
export const encodeMessage = <Name extends keyof WireMessages>(name: Name, message: WireMessages[Name]): Buffer =>
  Buffer.from(typeOf(name).encode(message).finish());

/** Unknown fields are ignored. @throws Fault `invalid` */
export function decodeMessage<Name extends keyof WireMessages>(name: Name, bytes: Buffer): WireMessages[Name] {
  const type = typeOf(name);
  try {
    // The default reader for a Buffer accepts a truncated string; this one refuses it.
    return type.toObject(type.decode(new protobuf.Reader(bytes)), { longs: Number, arrays: true }) as WireMessages[Name];
  } catch {
    throw invalid('A message of the migration is malformed');
  }
}
