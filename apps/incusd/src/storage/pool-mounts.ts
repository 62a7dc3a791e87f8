import { readdir, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf, notFound } from '@incus/base/fault.js';
import { listStoragePools, memberId, type StoragePoolRecord } from '@incus/db/repositories/storage-pools.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { DeviceNodePolicy, PoolSpec, VolumeRef, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { idmappedMountsAdvice, withoutIdmappedMounts } from '@incus/drivers/host/idmapped-mounts.js';
import { unmountBelow } from '@incus/drivers/host/mount.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { Settings } from '../config/settings.js';
import { Log } from '../log.js';
import { type MemberName, MemberNameOf } from '../member/member-name.js';
import { StoreOf } from '../store.port.js';
import { IntentLog } from '../volumes/intent-log.js';
import type { UsablePool } from '../volumes/usable-pool.js';
import { WarningsService } from '../warnings/warnings.service.js';
import { allowsDeviceNodes, removedNodesMessage } from './device-node-policy.js';
import { StorageDrivers, StorageDriversOf } from './storage-drivers.js';
import { ownerOf, refOf } from './volume-names.js';

/** Type of the notes about pools that are being made; their value is the driver and the configuration. */
export const POOL_NOTE = 'pool';

/** A pool whose device was missing may get it back: so often it is tried again. */
const RETRY_MS = 60_000;

/**
 * The pools of this member: which exist, and which of them are mounted.
 *
 * 1. Pools are known from memory; the change feed keeps that up to date.
 * 2. A pool that cannot be mounted is unavailable and tried again; the daemon goes on without it.
 */
@Injectable()
export class PoolMounts {
  private pools: ReadonlyMap<string, StoragePoolRecord> | undefined;
  /** Why pools cannot be used here, by name. */
  private readonly unavailable = new Map<string, string>();
  private retry: NodeJS.Timeout | undefined;
  private unwatch: (() => void) | undefined;
  private readonly deviceNodes: DeviceNodePolicy = {
    areAllowed: (volume) => this.store.readNow((view) => allowsDeviceNodes(view, volume)),
    removed: (volume, nodes) => {
      const message = removedNodesMessage(volume, nodes);
      this.log.warn({ volume: volume.diskName }, message);
      this.warnings.report({ kind: 'deviceNodesRemoved', message });
    },
  };

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @StorageDriversOf private readonly drivers: StorageDrivers,
    @Settings private readonly settings: Settings,
    @MemberNameOf private readonly memberName: MemberName,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  /** Mounts every pool. */
  async start(): Promise<void> {
    const forget = (): void => {
      this.pools = undefined;
      this.forgetUnknown();
    };
    this.unwatch = this.store.watch(
      (commit) => {
        if (commit.changes.some(({ table }) => table.startsWith('storage_pools') || table.startsWith('nodes'))) forget();
      },
      { onGap: forget },
    );
    await this.abandonHalfMade();
    await this.clearAbandoned();
    for (const pool of this.known().values()) await this.mount(pool);
    this.retryLater();
  }

  /** Ends what runs in the background. Pools stay mounted: instances go on running. */
  async stop(): Promise<void> {
    clearTimeout(this.retry);
    this.retry = undefined;
    this.unwatch?.();
    for (const driver of this.drivers.all) await driver.stop();
  }

  get names(): readonly string[] {
    return [...this.known().keys()];
  }

  /** Names of the drivers that some pool needs. */
  driversInUse(): ReadonlySet<string> {
    return new Set([...this.known().values()].map((pool) => pool.driver));
  }

  isAvailable(name: string): boolean {
    return !this.unavailable.has(name);
  }

  /** Whether it can be used on this member right now. */
  isUsable(name: string): boolean {
    const pool = this.known().get(name);
    return (
      pool?.status === 'Created' && pool.localStatus === 'Created' && this.isAvailable(name) && this.drivers.find(pool.driver) !== undefined
    );
  }

  setAvailable(name: string): void {
    this.unavailable.delete(name);
    const pool = this.known().get(name);
    if (pool === undefined) return;
    this.warnings.resolve({ kind: 'storagePoolUnavailable', entity: { type: 'storagePool', id: pool.id } });
    if (!this.settings.fake) void this.tryIdmappedMounts(pool);
  }

  /** Privileged containers and custom volumes work without them, so that the pool stays usable. */
  private async tryIdmappedMounts(pool: StoragePoolRecord): Promise<void> {
    const what = { kind: 'instanceTypeNotOperational', entity: { type: 'storagePool', id: pool.id } } as const;
    try {
      const fileSystem = await withoutIdmappedMounts(this.settings.paths.sidecar, this.specOf(pool).path);
      if (fileSystem === undefined) return this.warnings.resolve(what);
      const message = `Unprivileged containers cannot run in storage pool "${pool.name}": ${idmappedMountsAdvice(fileSystem)}`;
      this.warnings.report({ ...what, message });
      this.log.warn({ pool: pool.name }, message);
    } catch (error) {
      this.log.warn({ err: error, pool: pool.name }, 'could not test idmapped mounts');
    }
  }

  setUnavailable(name: string, reason: string): void {
    this.unavailable.set(name, reason);
    const pool = this.known().get(name);
    if (pool !== undefined)
      this.warnings.report({ kind: 'storagePoolUnavailable', message: reason, entity: { type: 'storagePool', id: pool.id } });
  }

  /** @throws Fault `not-found`, or `unavailable` when it is not usable on this member. */
  usable(name: string): UsablePool {
    const pool = this.known().get(name);
    if (pool === undefined) throw notFound('Storage pool not found');
    if (pool.status === 'Pending' || pool.localStatus !== 'Created') throw new Fault('unavailable', 'Specified pool is not fully created');
    const driver = this.drivers.find(pool.driver);
    if (driver === undefined || pool.status === 'Errored' || this.unavailable.has(name)) {
      throw new Fault('unavailable', 'Storage pool is unavailable on this server', {
        pool: name,
        reason: this.unavailable.get(name) ?? pool.status,
      });
    }
    return { driver, spec: this.specOf(pool) };
  }

  specOf(pool: Pick<StoragePoolRecord, 'name' | 'driver' | 'config'>): PoolSpec {
    const path = join(this.settings.paths.storagePools, pool.name);
    const storedVolume = (volume: VolumeRef): VolumeSpec | undefined => this.storedVolume(pool.name, volume);
    const { deviceNodes } = this;
    return { name: pool.name, driver: pool.driver, config: pool.config, path, member: `${this.thisMember.id}`, deviceNodes, storedVolume };
  }

  private storedVolume(pool: string, { type, diskName }: VolumeRef): VolumeSpec | undefined {
    if (type === 'image') return undefined;
    // On disk the name of an ISO volume has a suffix, with which the name of a different volume may end, too.
    for (const isDisk of [false, true]) {
      const owner = ownerOf({ type, diskName }, isDisk);
      if (owner === undefined) return undefined;
      const row = this.store.readNow((view) => findStorageVolume(view, { ...owner, pool, type, nodeId: this.thisMember.id }));
      if (row !== undefined && refOf(row).diskName === diskName) return { type, diskName, content: row.contentType, config: row.config };
    }
    return undefined;
  }

  /** This member's key in the database. */
  memberId(view: View): number {
    return memberId(view, this.memberName());
  }

  /** Why a pool could not be used says nothing of a later one with its name. */
  private forgetUnknown(): void {
    if (this.unavailable.size === 0) return;
    const pools = this.known();
    for (const name of [...this.unavailable.keys()]) if (!pools.has(name)) this.unavailable.delete(name);
  }

  private known(): ReadonlyMap<string, StoragePoolRecord> {
    // Nothing is kept before the change feed is followed, or it would grow stale.
    const pools =
      this.pools ?? this.store.readNow((view) => new Map(listStoragePools(view, this.thisMember.id).map((pool) => [pool.name, pool])));
    if (this.unwatch !== undefined) this.pools = pools;
    return pools;
  }

  private async mount(pool: StoragePoolRecord): Promise<void> {
    if (pool.status !== 'Created' || pool.localStatus !== 'Created') return;
    try {
      const driver = await this.drivers.require(pool.driver);
      await driver.pools.mount(this.specOf(pool));
      this.setAvailable(pool.name);
      this.log.info({ pool: pool.name }, 'storage pool mounted');
    } catch (error) {
      this.setUnavailable(pool.name, messageOf(error));
      this.log.error({ err: error, pool: pool.name }, 'storage pool is unavailable');
    }
  }

  private retryLater(): void {
    if (this.unavailable.size === 0) return;
    this.retry = setTimeout(() => void this.mountMissing(), RETRY_MS);
    this.retry.unref();
  }

  private async mountMissing(): Promise<void> {
    const pools = this.known();
    for (const name of [...this.unavailable.keys()]) {
      const pool = pools.get(name);
      if (pool === undefined) this.unavailable.delete(name);
      else await this.mount(pool);
    }
    this.retryLater();
  }

  /** A noted pool without a row was being made when the daemon died. */
  private abandonHalfMade(): Promise<void> {
    return this.intents.recover(
      ({ type }) => type === POOL_NOTE,
      async ({ pool: name, value }) => {
        const made = JSON.parse(value) as { readonly driver: string; readonly config: Readonly<Record<string, string>> };
        if (!this.known().has(name)) await (await this.drivers.require(made.driver)).pools.abandon(this.specOf({ name, ...made }));
      },
    );
  }

  /**
   * A crash between the directory and the row of a new pool leaves the directory. Only empty folders are removed: what
   * holds anything may be a pool of a database that was lost, and is left to the operator.
   */
  private async clearAbandoned(): Promise<void> {
    const root = this.settings.paths.storagePools;
    const pools = this.known();
    for (const entry of await readdir(root, { withFileTypes: true })) {
      if (!entry.isDirectory() || pools.has(entry.name)) continue;
      const path = join(root, entry.name);
      try {
        await unmountBelow(path);
        await removeEmptyFolders(path);
      } catch (error) {
        this.log.warn({ err: error, path }, 'could not remove a directory that belongs to no storage pool');
      }
    }
  }
}

/** Removes a tree of nothing but folders, or nothing at all. */
async function removeEmptyFolders(path: string): Promise<void> {
  const entries = await readdir(path, { withFileTypes: true, recursive: true });
  if (entries.some((entry) => !entry.isDirectory())) throw new Fault('conflict', 'The directory is not empty');
  // Deepest first.
  const folders = entries.map((entry) => join(entry.parentPath, entry.name)).sort((a, b) => b.length - a.length);
  for (const folder of [...folders, path]) await rmdir(folder);
}
