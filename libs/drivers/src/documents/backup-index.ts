import { z } from 'zod';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceSnapshot } from '@incus/api/instances/instance-snapshot.js';
import type { Profile } from '@incus/api/projects/profile.js';
import type { StoragePool } from '@incus/api/storage/storage-pool.js';
import type { StorageVolume, StorageVolumeSnapshot } from '@incus/api/storage/storage-volume.js';
import { isTimestamp } from '@incus/api/values/time.js';
import { invalid, messageOf } from '@incus/base/fault.js';
import { decodeText } from '@incus/base/text-encoding.js';
import { parseYaml } from '@incus/base/yaml-document.js';
import { textsOf } from '@incus/base/yaml-node.js';
import { descriptionYaml } from './description-yaml.js';
import type { StorageBucketKey } from '@incus/api/storage/storage-bucket.js';

/** What a backup says about itself: `config` in `backup/index.yaml`, and `backup.yaml` in the volume. In the contract's order. */
export interface BackupConfig {
  readonly container: Instance;
  readonly snapshots: readonly InstanceSnapshot[];
  readonly pool: StoragePool;
  readonly profiles: readonly Profile[];
  readonly volume: StorageVolume;
  readonly volume_snapshots: readonly StorageVolumeSnapshot[];
  /** Only in an index. */
  readonly dependent_volumes?: readonly DependentBackupConfig[];
  /** Only in an index. Stock Incus ignores it. */
  readonly x_references?: readonly BackupReference[];
}

/** The ID of an object that the instance or one of its snapshots names. It leads to the object after a rename. */
export interface BackupReference {
  /** The database that has this ID. */
  readonly cluster: string;
  /** `volume`, `network`, `acl` or `profile`. */
  readonly type: string;
  /** Of a volume: POOL/VOLUME. */
  readonly name: string;
  readonly id: string;
}

export type DependentBackupConfig = { readonly pool: StoragePool } & VolumeBackupConfig;

/** As {@link BackupConfig}, of a custom volume. */
export interface VolumeBackupConfig {
  readonly volume: StorageVolume;
  readonly volume_snapshots: readonly StorageVolumeSnapshot[];
}

export interface BackupIndex {
  readonly name: string;
  /** Driver of the pool. */
  readonly backend: string;
  readonly pool: string;
  /** Undefined: without any. */
  readonly snapshots: readonly string[] | undefined;
  readonly type: 'container' | 'virtual-machine' | 'custom';
  /** Whether volumes are streams of the pool's driver. */
  readonly optimized: boolean;
  readonly config: BackupConfig | VolumeBackupConfig;
}

/** Of a description that is read. An instance with 15 kB of cloud-init data and 40 snapshots has 1.2 MB. */
export const DESCRIPTION_BYTES_MAX = 32 * 1024 * 1024;

/**
 * `backup/index.yaml`.
 * @param hasHeader The streams of an optimized backup come with `optimized_header.yaml`.
 * @throws Fault `invalid` for an index that would be too large to be read again
 */
export function backupIndexYaml(index: BackupIndex, hasHeader = false): string {
  const { name, backend, pool, snapshots, type, optimized, config } = index;
  const listed = snapshots === undefined || snapshots.length === 0 ? {} : { snapshots };
  const text = descriptionYaml({
    name,
    backend,
    pool,
    ...listed,
    optimized,
    optimized_header: optimized && hasHeader,
    type,
    config: presented(config),
  });
  if (Buffer.byteLength(text) > DESCRIPTION_BYTES_MAX) {
    const most = `${DESCRIPTION_BYTES_MAX / 1024 ** 2} MiB`;
    throw invalid(`The description of ${JSON.stringify(name)} and its snapshots has more than ${most}. Export it without snapshots`);
  }
  return text;
}

/** `backup.yaml` of the volume: the same without what is only about the archive. */
export const backupConfigYaml = (config: BackupConfig): string => descriptionYaml(presented(config));

/** Empty lists are left out, as in the contract. */
function presented(config: BackupConfig | VolumeBackupConfig): Partial<BackupConfig> {
  if (!('container' in config)) {
    const { volume, volume_snapshots } = config;
    return { volume, ...(volume_snapshots.length === 0 ? {} : { volume_snapshots }) };
  }
  const { container, snapshots, pool, profiles, volume, volume_snapshots, dependent_volumes = [], x_references = [] } = config;
  return {
    container,
    ...(snapshots.length === 0 ? {} : { snapshots }),
    pool,
    ...(profiles.length === 0 ? {} : { profiles }),
    volume,
    ...(volume_snapshots.length === 0 ? {} : { volume_snapshots }),
    ...(dependent_volumes.length === 0 ? {} : { dependent_volumes }),
    ...(x_references.length === 0 ? {} : { x_references }),
  };
}

// --- reading ---------------------------------------------------------------------------------------------------------

/** An instance as a backup describes it. Nothing of it is trusted. */
export interface BackedUpInstance {
  readonly name: string;
  /** Kernel name; empty in very old backups. */
  readonly architecture: string;
  readonly type: string;
  readonly ephemeral: boolean;
  readonly stateful: boolean;
  readonly description: string;
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
  readonly expandedConfig?: ConfigMap;
  readonly expandedDevices: DevicesMap;
  readonly profiles: readonly string[];
  /** RFC 3339. */
  readonly createdAt: string | undefined;
  readonly lastUsedAt: string | undefined;
}

export interface BackedUpSnapshot {
  readonly name: string;
  readonly stateful: boolean;
  readonly description: string;
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
  readonly expandedDevices: DevicesMap;
  readonly profiles: readonly string[];
  readonly createdAt: string | undefined;
  readonly expiresAt: string | undefined;
}

export interface BackedUpVolume {
  readonly name: string;
  readonly type: string;
  /** `filesystem` when it does not say. */
  readonly contentType: string;
  readonly description: string;
  readonly config: ConfigMap;
  readonly createdAt: string | undefined;
  /** Of a snapshot. */
  readonly expiresAt: string | undefined;
}

/** What is said about a pool. */
export interface BackedUpPool {
  readonly name: string;
  readonly driver: string;
  readonly description: string;
  readonly config: ConfigMap;
}

/** What is said about a volume of its own. */
export interface ReadVolumeConfig {
  readonly volume: BackedUpVolume;
  /** Oldest first. */
  readonly snapshots: readonly BackedUpVolume[];
}

export interface ReadConfig {
  readonly container: BackedUpInstance;
  readonly snapshots: readonly BackedUpSnapshot[];
  readonly volume: BackedUpVolume | undefined;
  readonly volumeSnapshots: ReadonlyMap<string, BackedUpVolume>;
  readonly pool: BackedUpPool | undefined;
  /** Undefined: none. */
  readonly dependents?: readonly ReadDependent[];
  /** Undefined: none. */
  readonly references?: readonly BackupReference[];
}

/** A dependent volume in the backup of its instance. */
export interface ReadDependent extends ReadVolumeConfig {
  readonly pool: BackedUpPool;
}

export interface ReadIndex {
  readonly name: string;
  readonly backend: string;
  readonly pool: string;
  readonly snapshots: readonly string[];
  readonly optimized: boolean;
  /** `container` when the index does not say. */
  readonly type: string;
  /** Undefined in old backups, whose volume has it. */
  readonly config: ReadConfig | undefined;
  /** Of a custom volume's backup. */
  readonly volumeConfig: ReadVolumeConfig | undefined;
}

/** @throws Fault `invalid` */
export function parseBackupIndex(file: string | Uint8Array): ReadIndex {
  const { config, type, ...index } = decoded(INDEX, file);
  return {
    ...index,
    type: type === '' ? 'container' : type,
    config: config === undefined ? undefined : readConfig(config),
    volumeConfig: config === undefined ? undefined : readVolumeConfig(config),
  };
}

/** A bucket as its backup describes it. Nothing of it is trusted. */
export interface BackedUpBucket {
  readonly name: string;
  readonly description: string;
  readonly config: ConfigMap;
  readonly keys: readonly StorageBucketKey[];
}

/** `backup/index.yaml` of a bucket. @throws Fault `invalid` */
export function parseBucketIndex(file: string | Uint8Array): BackedUpBucket {
  const { name, config } = decoded(BUCKET_INDEX, file);
  if (!config?.bucket) throw invalid('Valid bucket config not found in index');
  return { name, ...config.bucket, keys: config.bucket_keys };
}

/** `backup.yaml` of a volume. @throws Fault `invalid` */
export const parseBackupConfig = (file: string | Uint8Array): ReadConfig | undefined => readConfig(decoded(CONFIG, file));

const text = z
  .string()
  .nullish()
  .transform((value) => value ?? '');
const truth = text.transform((value) => value === 'true');
const time = text.transform((value) => (isTimestamp(value) && value !== ZERO_TIME ? value : undefined));
const texts = z
  .array(text)
  .nullish()
  .transform((value) => value ?? []);
const textMap = z
  .record(z.string(), text)
  .nullish()
  .transform((value) => value ?? {});
const devices = z
  .record(z.string(), textMap)
  .nullish()
  .transform((value) => value ?? {});
const list = <T>(element: z.ZodType<T>) =>
  z
    .array(element)
    .nullish()
    .transform((value) => value ?? []);

const PARTS = {
  config: textMap,
  devices,
  expanded_devices: devices,
  profiles: texts,
  stateful: truth,
  description: text,
  created_at: time,
};
const VOLUME = z.object({
  name: text,
  type: text,
  content_type: text,
  description: text,
  config: textMap,
  created_at: time,
  expires_at: time,
});
const POOL = z.object({ name: text, driver: text, description: text, config: textMap });
const CONFIG = z.object({
  container: z
    .object({ ...PARTS, name: text, architecture: text, type: text, ephemeral: truth, expanded_config: textMap, last_used_at: time })
    .nullish(),
  snapshots: list(z.object({ ...PARTS, name: text, expires_at: time })),
  volume: VOLUME.nullish(),
  volume_snapshots: list(VOLUME),
  pool: POOL.nullish(),
  dependent_volumes: list(z.object({ pool: POOL, volume: VOLUME, volume_snapshots: list(VOLUME) })),
  x_references: list(z.object({ cluster: text, type: text, name: text, id: text })),
});
const INDEX = z.object({
  name: text,
  backend: text,
  pool: text,
  snapshots: texts,
  optimized: truth,
  type: text,
  config: CONFIG.nullish().transform((value) => value ?? undefined),
});
const BUCKET_INDEX = z.object({
  name: text,
  config: z
    .object({
      bucket: z.object({ description: text, config: textMap }).nullish(),
      bucket_keys: list(z.object({ name: text, description: text, role: text, 'access-key': text, 'secret-key': text })),
    })
    .nullish(),
});

function readConfig(config: z.infer<typeof CONFIG>): ReadConfig | undefined {
  const { container, snapshots, volume, volume_snapshots, pool } = config;
  if (container === undefined || container === null) return undefined;
  const dependents = config.dependent_volumes.map((one) => ({
    pool: one.pool,
    volume: volumeParts(one.volume),
    snapshots: one.volume_snapshots.map(volumeParts),
  }));
  return {
    container: { ...instanceParts(container), type: container.type === '' ? 'container' : container.type },
    snapshots: snapshots.map(({ expires_at, ...snapshot }) => ({ ...ownParts(snapshot), expiresAt: expires_at })),
    volume: volume === undefined || volume === null ? undefined : volumeParts(volume),
    volumeSnapshots: new Map(volume_snapshots.map((snapshot) => [snapshot.name, volumeParts(snapshot)])),
    pool: pool ?? undefined,
    ...(dependents.length === 0 ? {} : { dependents }),
    ...(config.x_references.length === 0 ? {} : { references: config.x_references }),
  };
}

function readVolumeConfig({ volume, volume_snapshots }: z.infer<typeof CONFIG>): ReadVolumeConfig | undefined {
  if (volume === undefined || volume === null) return undefined;
  return { volume: volumeParts(volume), snapshots: volume_snapshots.map(volumeParts) };
}

function instanceParts({
  last_used_at,
  expanded_config,
  ...container
}: NonNullable<z.infer<typeof CONFIG>['container']>): BackedUpInstance {
  return { ...ownParts(container), expandedConfig: expanded_config, lastUsedAt: last_used_at };
}

function ownParts<T extends { readonly expanded_devices: DevicesMap; readonly created_at: string | undefined }>(
  read: T,
): Omit<T, 'expanded_devices' | 'created_at'> & { readonly expandedDevices: DevicesMap; readonly createdAt: string | undefined } {
  const { expanded_devices, created_at, ...rest } = read;
  return { ...rest, expandedDevices: expanded_devices, createdAt: created_at };
}

const volumeParts = (volume: z.infer<typeof VOLUME>): BackedUpVolume => ({
  name: volume.name,
  type: volume.type,
  contentType: volume.content_type === '' ? 'filesystem' : volume.content_type,
  description: volume.description,
  config: volume.config,
  createdAt: volume.created_at,
  expiresAt: volume.expires_at,
});

function decoded<T>(schema: z.ZodType<T>, source: string | Uint8Array): T {
  const result = schema.safeParse(plainTexts(source));
  if (result.success) return result.data;
  const issue = result.error.issues[0];
  throw unreadable(`${issue?.path.join('.') ?? ''}: ${issue?.message ?? 'not as expected'}`);
}

const unreadable = (what: string) => invalid(`Could not parse the backup's description: ${what}`);

/**
 * Every value as the text it was written as. Which words are truth values or numbers differs between YAML's versions, and
 * configuration values are text whatever they look like.
 */
function plainTexts(source: string | Uint8Array): unknown {
  try {
    return textsOf(parseYaml(typeof source === 'string' ? source : decodeText(source)));
  } catch (error) {
    throw unreadable(messageOf(error));
  }
}
