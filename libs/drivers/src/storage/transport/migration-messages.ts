import { Fault, invalid } from '@incus/base/fault.js';
import { MessageReader, MessageWriter } from './protobuf.js';
import { isStream, type TransferMethod, type TransferType, WITH_HOLES } from './volume-transfer.js';

/** What both sides of a migration say to each other on its control connection, as the contract has it. */

/** Numbers of `MigrationFSType`, which calls the last BLOCK_AND_RSYNC. Others (RBD, …) are no methods of ours. */
const METHODS: Readonly<Record<TransferMethod, number>> = { rsync: 0, btrfs: 1, zfs: 2, disk: 4 };
/** `CRIUType` NONE: the instance runs, and is copied without its processes. */
export const CRIU_NONE = 2;
/** `CRIUType` VM_QEMU: live migration of a VM. */
export const CRIU_VM = 3;

const RSYNC_FEATURES = ['xattrs', 'delete', 'compress', 'bidirectional'];
const BTRFS_FEATURES = ['migration_header', 'header_subvolumes', 'header_subvolume_uuids'];
export const ZFS_FEATURES = ['compress', 'migration_header', 'header_zvols'];
/** With these features the target of a refresh can say which snapshots it has. */
const REFRESH_FEATURES = { btrfs: 'header_subvolume_uuids', zfs: 'migration_header' };

/** Our own fields, which stock servers ignore. */
const HOLES_FIELD = 1000;
const LIVE_HARDWARE_FIELD = 1001;

/** Among the configuration of a virtual machine's snapshot while it travels: the bytes of its disk. */
export const DISK_SIZE_KEY = 'size';

export interface MigratedSnapshot {
  readonly name: string;
  readonly config: Readonly<Record<string, string>>;
  readonly profiles: readonly string[];
  readonly ephemeral: boolean;
  readonly devices: Readonly<Record<string, Readonly<Record<string, string>>>>;
  readonly architecture: number;
  readonly stateful: boolean;
  /** In seconds since 1970; 0: unknown or never. */
  readonly createdAtS: number;
  readonly lastUsedAtS: number;
  readonly expiresAtS: number;
}

export interface MigrationHeader {
  /** Number of the preferred method. */
  readonly fs: number;
  readonly criu?: number | undefined;
  /** Whether the files' owners are shifted by a map of the source's. */
  readonly isShifted: boolean;
  readonly snapshotNames: readonly string[];
  readonly snapshots: readonly MigratedSnapshot[];
  readonly predump?: boolean | undefined;
  readonly refresh?: boolean | undefined;
  readonly rsyncFeatures?: readonly string[] | undefined;
  readonly btrfsFeatures?: readonly string[] | undefined;
  readonly zfsFeatures?: readonly string[] | undefined;
  readonly volumeSize?: number | undefined;
  readonly indexHeaderVersion: number;
  /** Disks may be sent {@link WITH_HOLES}. */
  readonly hasHoles?: boolean | undefined;
  /** With {@link CRIU_VM}: the VM's hardware, as JSON. Servers that do not send it cannot read our VM state. */
  readonly liveHardware?: string | undefined;
}

/** What every kind of pool can, for volumes of one kind. */
const fallbackOf = (types: readonly TransferType[]): TransferType | undefined => types.find(({ method }) => !isStream(method));

/** What is said about types: the preferred one, and the one to fall back to. */
export function typesInHeader(
  types: readonly TransferType[],
): Pick<MigrationHeader, 'fs' | 'rsyncFeatures' | 'btrfsFeatures' | 'zfsFeatures' | 'hasHoles'> {
  const [preferred] = types;
  if (preferred === undefined) throw new Fault('internal', 'No source migration types available');
  return {
    fs: METHODS[preferred.method],
    rsyncFeatures: fallbackOf(types)?.features,
    btrfsFeatures: preferred.method === 'btrfs' ? preferred.features : undefined,
    zfsFeatures: preferred.method === 'zfs' ? preferred.features : undefined,
    hasHoles: fallbackOf(types)?.features.includes(WITH_HOLES) === true ? true : undefined,
  };
}

/**
 * The types both can, ours in our order, each with the features that both have.
 * @throws Fault `internal` when there is none
 */
export function matchTypes(offer: MigrationHeader, own: readonly TransferType[]): readonly [TransferType, ...TransferType[]] {
  const fallback = fallbackOf(own)?.method;
  // Of files and disks the other side means one, whatever it prefers.
  const isOther = offer.fs === METHODS[fallback === 'disk' ? 'rsync' : 'disk'];
  const matched = own.flatMap((type): TransferType[] => {
    if (isOther || (type.method !== fallback && METHODS[type.method] !== offer.fs)) return [];
    const told = (isStream(type.method) ? offer[`${type.method}Features`] : offer.rsyncFeatures) ?? [];
    // Stock servers say what their rsync can, and use none of it for the files beside a disk.
    const features = type.method !== 'disk' ? told : offer.hasHoles === true ? [...told, WITH_HOLES] : [];
    const common = type.features.filter((feature) => features.includes(feature));
    // A difference to what is there cannot be told without knowing what that is.
    if (offer.refresh === true && isStream(type.method) && !common.includes(REFRESH_FEATURES[type.method])) return [];
    return [{ method: type.method, features: common }];
  });
  const [first, ...others] = matched;
  if (first === undefined) throw new Fault('internal', 'No matching migration types found');
  return [first, ...others];
}

export function encodeHeader(header: MigrationHeader): Buffer {
  const features = (names: readonly string[], set: readonly string[] | undefined): Buffer | undefined => {
    if (set === undefined) return undefined;
    const writer = new MessageWriter();
    names.forEach((name, index) => writer.integer(index + 1, set.includes(name)));
    return writer.finish();
  };
  return new MessageWriter()
    .integer(1, header.fs)
    .integer(2, header.criu)
    .messages(
      4,
      header.snapshotNames.map((name) => Buffer.from(name)),
    )
    .messages(5, header.snapshots.map(encodeSnapshot))
    .integer(7, header.predump)
    .bytes(8, features(RSYNC_FEATURES, header.rsyncFeatures))
    .integer(9, header.refresh)
    .bytes(10, features(ZFS_FEATURES, header.zfsFeatures))
    .integer(11, header.volumeSize)
    .bytes(12, features(BTRFS_FEATURES, header.btrfsFeatures))
    .integer(13, header.indexHeaderVersion)
    .integer(HOLES_FIELD, header.hasHoles)
    .bytes(LIVE_HARDWARE_FIELD, header.liveHardware)
    .finish();
}

/** @throws Fault `invalid` */
export function decodeHeader(bytes: Buffer): MigrationHeader {
  const reader = new MessageReader(bytes);
  const features = (names: readonly string[], field: number): string[] | undefined => {
    const set = reader.message(field);
    return set === undefined ? undefined : names.filter((_name, index) => set.flag(index + 1) === true);
  };
  const fs = reader.integer(1);
  if (fs === undefined) throw invalid('The header of the migration names no type');
  return {
    fs,
    criu: reader.integer(2),
    isShifted: reader.messages(3).length > 0,
    snapshotNames: reader.listOfTexts(4),
    snapshots: reader.messages(5).map(decodeSnapshot),
    predump: reader.flag(7),
    rsyncFeatures: features(RSYNC_FEATURES, 8),
    refresh: reader.flag(9),
    zfsFeatures: features(ZFS_FEATURES, 10),
    volumeSize: reader.integer(11),
    btrfsFeatures: features(BTRFS_FEATURES, 12),
    indexHeaderVersion: reader.integer(13) ?? 0,
    hasHoles: reader.flag(HOLES_FIELD),
    liveHardware: reader.text(LIVE_HARDWARE_FIELD),
  };
}

function encodeSnapshot(snapshot: MigratedSnapshot): Buffer {
  return new MessageWriter()
    .bytes(1, snapshot.name)
    .messages(2, encodeMap(snapshot.config))
    .messages(
      3,
      snapshot.profiles.map((profile) => Buffer.from(profile)),
    )
    .integer(4, snapshot.ephemeral)
    .messages(
      5,
      Object.entries(snapshot.devices).map(([name, device]) => new MessageWriter().bytes(1, name).messages(2, encodeMap(device)).finish()),
    )
    .integer(6, snapshot.architecture)
    .integer(7, snapshot.stateful)
    .integer(8, snapshot.createdAtS)
    .integer(9, snapshot.lastUsedAtS)
    .integer(10, snapshot.expiresAtS)
    .finish();
}

function decodeSnapshot(reader: MessageReader): MigratedSnapshot {
  return {
    name: reader.text(1) ?? '',
    config: decodeMap(reader.messages(2)),
    profiles: reader.listOfTexts(3),
    ephemeral: reader.flag(4) ?? false,
    devices: Object.fromEntries(reader.messages(5).map((device) => [device.text(1) ?? '', decodeMap(device.messages(2))])),
    architecture: reader.integer(6) ?? 0,
    stateful: reader.flag(7) ?? false,
    createdAtS: reader.integer(8) ?? 0,
    lastUsedAtS: reader.integer(9) ?? 0,
    expiresAtS: reader.integer(10) ?? 0,
  };
}

const encodeMap = (map: Readonly<Record<string, string>>): Buffer[] =>
  Object.entries(map).map(([key, value]) => new MessageWriter().bytes(1, key).bytes(2, value).finish());

const decodeMap = (entries: readonly MessageReader[]): Record<string, string> =>
  Object.fromEntries(entries.map((entry) => [entry.text(1) ?? '', entry.text(2) ?? '']));

export interface MigrationControl {
  readonly success: boolean;
  readonly message: string;
}

export const encodeControl = ({ success, message }: MigrationControl): Buffer =>
  new MessageWriter().integer(1, success).bytes(2, message).finish();

/** @throws Fault `invalid` */
export function decodeControl(bytes: Buffer): MigrationControl {
  const reader = new MessageReader(bytes);
  return { success: reader.flag(1) ?? false, message: reader.text(2) ?? '' };
}
