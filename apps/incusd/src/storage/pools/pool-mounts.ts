import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf, notFound } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { StoragePoolRecord } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { View } from '@incus/db/store/store.js';
import { idmappedMountsAdvice, withoutIdmappedMounts } from '@incus/drivers/host/disks/idmapped-mounts.js';
import type { PoolAnswer } from '@incus/drivers/storage/contract/pools.js';
import type { PoolSpec } from '@incus/drivers/storage/contract/specs.js';
import { closeCustomVolumes } from '@incus/drivers/storage/layout/volume-layout.js';
import { holdsVolumes, needsSurrender, STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import type { UsablePool } from '../core/usable-pool.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { silenceOf } from '../../core/stalls.js';
import { KnownPools } from './known-pools.js';
import { PoolLeftovers } from './pool-leftovers.js';
import { StorageDrivers, StorageDriversOf } from './storage-drivers.js';
import { SilentServers } from './silent-servers.js';

/** Interval between attempts to mount an unavailable pool, whose device may come back. */
const RETRY_MS = 60_000;

/** The daemon starts without a pool whose mount takes longer, as `zpool import` does on a stalled disk. */
const MOUNT_MS = 60_000;

const isRemote = ({ driver }: StoragePoolRecord): boolean => STORAGE_DRIVERS.get(driver)?.remote === true;

/** Mounts this member's pools. A pool that cannot be mounted is unavailable and is retried; the daemon continues without it. */
@Injectable()
export class PoolMounts {
  /** See `Step`. */
  readonly needsNoQuorum = true;
  readonly silentServers = new SilentServers((pool) => this.answerOf(pool));
  /** Why pools cannot be used here, by name. */
  private readonly unavailable = new Map<string, string>();
  /** The pools whose mount has begun and not ended. */
  private readonly mounting = new Set<string>();
  private onMounted = (_pool: string): void => undefined;
  /** The pools for whose mount the start has not waited. */
  private readonly overdue = new Set<string>();
  /** The pools whose own directory did not answer at the last attempt. */
  private readonly stalledAtMount = new Set<string>();
  private hasMetStall = false;
  private unwatch: (() => void) | undefined;
  private readonly retries = new Loop(
    () => this.mountMissing(),
    (err) => this.log.error({ err }, 'could not mount unavailable storage pools'),
  );

  constructor(
    @Inject(KnownPools) private readonly known: KnownPools,
    @Inject(PoolLeftovers) private readonly leftovers: PoolLeftovers,
    @StorageDriversOf private readonly drivers: StorageDrivers,
    @Settings private readonly settings: Settings,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  /** Mounts every pool. Those on the network wait side by side for their servers. */
  async start(): Promise<void> {
    this.known.follow(() => this.forgetUnknown());
    await this.leftovers.sweep();
    const pools = [...this.known.byName().values()];
    const remote = Promise.all(pools.filter(isRemote).map((pool) => this.mount(pool)));
    for (const pool of pools) if (!isRemote(pool)) await this.mount(pool);
    await remote;
  }

  /**
   * Ends what runs in the background. Pools stay mounted, because instances keep running. When the host shuts down, its locks are
   * released: other members would wait for them to expire, and sanlock would reset the host.
   */
  async stop({ host } = { host: false }): Promise<void> {
    this.unwatch?.();
    void this.retries.stop();
    for (const pool of host ? this.namesToSurrender : []) {
      const { driver, spec } = this.usable(pool);
      await this.silentServers
        .waitFor(driver.pools.unmount(spec), [pool])
        .catch((error: unknown) => this.log.error({ err: error, pool }, 'could not release a storage pool'));
    }
    this.known.unfollow();
    await Promise.all(this.drivers.all.map((driver) => driver.stop()));
  }

  get names(): readonly string[] {
    return [...this.known.byName().keys()];
  }

  get namesWithVolumes(): readonly string[] {
    return [...this.known.byName().values()].filter(holdsVolumes).map(({ name }) => name);
  }

  /** The usable pools whose volumes no other member can take while this host has them. */
  get namesToSurrender(): readonly string[] {
    return [...this.known.byName().values()].filter((pool) => needsSurrender(pool) && this.isUsable(pool.name)).map(({ name }) => name);
  }

  /** Names of the drivers that some pool needs. */
  driversInUse(): ReadonlySet<string> {
    return new Set([...this.known.byName().values()].map((pool) => pool.driver));
  }

  isAvailable(name: string): boolean {
    return !this.unavailable.has(name);
  }

  /** Whether it can be used on this member right now. */
  isUsable(name: string): boolean {
    const pool = this.known.byName().get(name);
    return (
      pool?.status === 'Created' && pool.localStatus === 'Created' && this.isAvailable(name) && this.drivers.find(pool.driver) !== undefined
    );
  }

  setAvailable(name: string): void {
    this.stalledAtMount.delete(name);
    this.unavailable.delete(name);
    const pool = this.known.byName().get(name);
    if (pool === undefined) return;
    this.warnings.resolve({ kind: 'storagePoolUnavailable', entity: { type: 'storagePool', id: pool.id } });
    if (!this.settings.fake && holdsVolumes(pool)) void this.tryIdmappedMounts(pool);
    this.closeVolumes(pool);
  }

  private closeVolumes(pool: StoragePoolRecord): void {
    if (this.settings.fake || !holdsVolumes(pool)) return;
    closeCustomVolumes(this.specOf(pool)).catch((err: unknown) =>
      this.log.error({ err, pool: pool.name }, "could not close the custom volumes to the host's users"),
    );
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
    const pool = this.known.byName().get(name);
    if (pool !== undefined)
      this.warnings.report({ kind: 'storagePoolUnavailable', message: reason, entity: { type: 'storagePool', id: pool.id } });
  }

  /** @throws Fault `not-found`, or `unavailable` when it is not usable on this member. */
  usable(name: string): UsablePool {
    const pool = this.known.byName().get(name);
    if (pool === undefined) throw notFound('Storage pool not found', coded('missing storage pool'));
    if (pool.status === 'Pending' || pool.localStatus !== 'Created') throw new Fault('unavailable', 'Specified pool is not fully created');
    const driver = this.drivers.find(pool.driver);
    if (driver === undefined || pool.status === 'Errored' || this.unavailable.has(name)) {
      const silence = silenceOf([{ pool: name }]);
      if (silence !== undefined) throw silence;
      throw new Fault('unavailable', 'Storage pool is unavailable on this server', {
        pool: name,
        reason: this.unavailable.get(name) ?? pool.status,
      });
    }
    return { driver, spec: this.specOf(pool) };
  }

  /** As {@link usable}, only for paths. A pool that was stalled at the start still has running instances, which need theirs. */
  forPaths(name: string): UsablePool {
    const pool = this.stalledAtMount.has(name) ? this.known.byName().get(name) : undefined;
    const driver = pool && this.drivers.find(pool.driver);
    return pool === undefined || driver === undefined ? this.usable(name) : { driver, spec: this.specOf(pool) };
  }

  /** Also of a pool that could not be mounted: its running instances keep their volumes over a restart of the daemon. */
  async answerOf(name: string): Promise<PoolAnswer> {
    const pool = this.known.byName().get(name);
    const driver = pool && this.drivers.find(pool.driver);
    return pool === undefined || driver === undefined ? 'error' : ((await driver.pools.answers?.(this.specOf(pool))) ?? 'yes');
  }

  specOf(pool: Pick<StoragePoolRecord, 'name' | 'driver' | 'config'>): PoolSpec {
    return this.known.specOf(pool);
  }

  /** Every member has to know the keys that are new in the configuration of a pool or volume. @throws Fault `invalid` */
  requireKnownToMembers(config: ConfigMap, before: ConfigMap = {}): void {
    this.known.requireKnownToMembers(config, before);
  }

  /** This member's key in the database. */
  memberId(view: View): number {
    return this.known.memberId(view);
  }

  /** A new pool must not inherit the failure of a deleted pool with the same name. */
  private forgetUnknown(): void {
    if (this.unavailable.size === 0) return;
    const pools = this.known.byName();
    for (const name of [...this.unavailable.keys()]) if (!pools.has(name)) this.unavailable.delete(name);
  }

  private async mount(pool: StoragePoolRecord): Promise<void> {
    if (pool.status !== 'Created' || pool.localStatus !== 'Created' || this.mounting.has(pool.name)) return;
    this.mounting.add(pool.name);
    const ended = this.mountNow(pool).then(() => this.mounting.delete(pool.name));
    if (await within(MOUNT_MS, ended)) return;
    this.setUnavailable(pool.name, `Its mount has not ended after ${MOUNT_MS / 1000} s`);
    this.overdue.add(pool.name);
  }

  private async mountNow(pool: StoragePoolRecord): Promise<void> {
    try {
      await lanes.ofPool(pool.name)?.ready();
      const driver = await this.drivers.require(pool.driver);
      await driver.pools.mount(this.specOf(pool));
      this.setAvailable(pool.name);
      this.log.info({ pool: pool.name }, 'storage pool mounted');
      this.onMounted(pool.name);
    } catch (error) {
      if (silenceOf([{ pool: pool.name }]) === undefined) this.stalledAtMount.delete(pool.name);
      else this.stalledAtMount.add(pool.name);
      this.hasMetStall ||= isLaneFault(error);
      this.setUnavailable(pool.name, messageOf(error));
      this.log.error({ err: error, pool: pool.name }, 'storage pool is unavailable');
    }
  }

  /** Tries the unavailable pools again until all are mounted. */
  retryUnavailable(onMounted: (pool: string) => void): void {
    this.onMounted = onMounted;
    this.unwatch ??= lanes.watch(({ state, kind }) => void (state === 'answering' && kind !== 'guest' && this.retries.now()));
    // A disk may have come back during the start.
    for (const name of this.overdue) if (this.isUsable(name)) onMounted(name);
    if (this.hasMetStall) void this.retries.now();
    else this.retryLater();
  }

  private retryLater(): void {
    if (this.unavailable.size > 0) this.retries.after(RETRY_MS);
  }

  private async mountMissing(): Promise<void> {
    const pools = this.known.byName();
    for (const name of [...this.unavailable.keys()]) {
      const pool = pools.get(name);
      if (pool === undefined) this.unavailable.delete(name);
      else await this.mount(pool);
    }
    this.retryLater();
  }
}
