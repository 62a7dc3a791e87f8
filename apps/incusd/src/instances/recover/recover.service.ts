import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { quote } from '@incus/api/values/go-text.js';
import { findNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import { profileExists } from '@incus/db/repositories/projects/profiles.repository.js';
import { effectiveProject, findProject } from '@incus/db/repositories/projects/projects.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { Log } from '../../core/log.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../core/store.port.js';
import { PoolScan, type ScannedPool } from './pool-scan.service.js';
import { RecoveredInstances } from './recovered-instances.js';
import type { Recovered } from './recovered-rows.js';
import type { RecoverPool } from './recover.schema.js';
import { type Found, volumesOf, keyOf, textOf } from './found-volumes.js';
import { RecoveryWriter } from './recovery-writer.js';

/** Field names are those of Incus, where empty lists are null. */
export interface ValidateResult {
  readonly UnknownVolumes: readonly UnknownVolume[] | null;
  readonly DependencyErrors: readonly string[] | null;
  /** Where `backup.yaml` and the pool disagree, and what recovery makes of it. Incus lacks this field and the next. */
  readonly Assumptions?: readonly string[];
  /** Volumes that cannot be recovered, each with the reason. They stay in their pools. */
  readonly Skipped?: readonly string[];
}

interface UnknownVolume {
  readonly name: string;
  readonly type: string;
  readonly snapshotCount: number;
  readonly project: string;
  readonly pool: string;
}

/** `incus admin recover`: recreates the database rows of volumes that exist only on the pools. */
@Injectable()
export class RecoverService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolScan) private readonly scans: PoolScan,
    @Inject(RecoveryWriter) private readonly writer: RecoveryWriter,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(RecoveredInstances) private readonly recovered: RecoveredInstances,
    @Log private readonly log: Log,
  ) {}

  async validate(_caller: Caller, pools: readonly RecoverPool[]): Promise<ValidateResult> {
    const scanned = await this.scanAll(pools);
    try {
      return this.store.readNow((view) => this.describe(view, scanned));
    } finally {
      await leaveAll(scanned);
    }
  }

  /**
   * Writes the rows of everything that can be recovered.
   * @returns The missing dependencies, as {@link validate} does; undefined on success.
   * @throws Fault naming the volumes that were found and then refused. The others are recovered.
   */
  async import(caller: Caller, pools: readonly RecoverPool[]): Promise<ValidateResult | undefined> {
    const scanned = await this.scanAll(pools);
    const refused = new Map<Found, Fault>();
    let instances: readonly Recovered[];
    try {
      const result = this.store.readNow((view) => this.describe(view, scanned));
      if (result.DependencyErrors !== null) {
        await leaveAll(scanned);
        return result;
      }
      instances = await this.writer.insertAll(caller, scanned, await this.writer.admitAll(scanned, refused), refused);
      // Clients of Incus do not show these.
      for (const assumption of result.Assumptions ?? []) this.log.warn({ assumption }, 'backup.yaml did not match the pool');
      for (const reason of result.Skipped ?? []) this.log.warn({ reason }, 'could not recover a volume');
    } catch (error) {
      await leaveAll(scanned);
      throw error;
    }
    // These pools are mounted now, so earlier failures of pools with the same names no longer apply.
    for (const { isKnown, spec } of scanned) if (!isKnown) this.mounts.setAvailable(spec.name);
    const failures = [...refused.values()];
    for (const one of instances) failures.push(...(await this.recovered.bringBack(one)));
    const [first] = failures;
    if (first === undefined) return undefined;
    const rest = scanned.flatMap(({ volumes }) => volumes).length > failures.length ? ['All other volumes were recovered'] : [];
    throw new Fault(first.kind, [...failures.map(({ message }) => message), ...rest].join('\n'));
  }

  private async scanAll(pools: readonly RecoverPool[]): Promise<readonly ScannedPool[]> {
    return Undo.run(async (undo) => {
      const scanned: ScannedPool[] = [];
      for (const pool of pools) {
        const one = await this.scans.scan(pool);
        undo.add('disconnect the pool', one.leave);
        scanned.push(one);
      }
      return scanned;
    });
  }

  private describe(view: View, scanned: readonly ScannedPool[]): ValidateResult {
    const errors = new Set<string>();
    const volumes: UnknownVolume[] = [];
    const onPools = new Set(
      scanned.flatMap((pool) => pool.volumes.flatMap((one) => (one.kind === 'custom' ? [textOf(keyOf(view, pool, one))] : []))),
    );
    for (const { spec, volumes: found } of scanned) {
      for (const volume of found) {
        for (const error of missingFor(view, volume)) errors.add(error);
        volumes.push({
          name: volume.name,
          ...summaryOf(volume),
          project: volume.project,
          pool: spec.name,
        });
      }
    }
    const skipped = scanned.flatMap(({ problems }) => problems);
    // Incus clients show only these errors and retry until there are none. So skipped volumes are listed only when that blocks nothing.
    if (volumes.length === 0 && scanned.every(({ isKnown }) => isKnown)) for (const problem of skipped) errors.add(problem);
    const assumptions = scanned.flatMap((pool) => pool.volumes.flatMap((found) => assumptionsOf(view, found, onPools)));
    return {
      UnknownVolumes: volumes.length === 0 ? null : volumes,
      DependencyErrors: errors.size === 0 ? null : [...errors],
      ...(assumptions.length === 0 ? {} : { Assumptions: assumptions }),
      ...(skipped.length === 0 ? {} : { Skipped: skipped }),
    };
  }
}

function summaryOf(found: Found): Pick<UnknownVolume, 'type' | 'snapshotCount'> {
  if (found.kind === 'bucket') return { type: 'bucket', snapshotCount: 0 };
  if (found.kind === 'custom') return { type: 'volume', snapshotCount: found.snapshots.length };
  return { type: found.config.container.type, snapshotCount: found.config.snapshots.length };
}

/** @param onPools The custom volumes that are recovered with it. */
function assumptionsOf(view: View, found: Found, onPools: ReadonlySet<string>): string[] {
  if (found.kind !== 'instance') return [];
  const volumes = findProject(view, found.project) === undefined ? [] : volumesOf(view, found);
  const missing = volumes
    .filter((key) => findStorageVolume(view, key) === undefined && !onPools.has(textOf(key)))
    .map((key) => `${textOf(key)} is missing. Recover or create it before you use the instance`);
  return [...found.assumptions, ...new Set(missing)].map(
    (text) => `Instance ${quote(found.name)} in project ${quote(found.project)}: ${text}`,
  );
}

async function leaveAll(scanned: readonly ScannedPool[]): Promise<void> {
  for (const { leave } of scanned) await leave();
}

/** The objects that must exist before a volume can be recovered, worded as in Incus. */
function missingFor(view: View, volume: Found): string[] {
  if (findProject(view, volume.project) === undefined) return [`Project ${quote(volume.project)}`];
  if (volume.kind !== 'instance') return [];
  const { profiles, expandedDevices } = volume.config.container;
  const profileProject = effectiveProject(view, volume.project, 'profiles');
  const networkProject = effectiveProject(view, volume.project, 'networks');
  const missingProfiles = profiles
    .filter((name) => !profileExists(view, profileProject, name))
    .map((name) => `Profile ${quote(name)} in project ${quote(volume.project)}`);
  const networks = Object.values(expandedDevices).flatMap((device) =>
    device['type'] === 'nic' && (device['network'] ?? '') !== '' ? [device['network'] ?? ''] : [],
  );
  const missingNetworks = networks
    .filter((name) => findNetwork(view, '', networkProject, name) === undefined)
    .map((name) => `Network ${quote(name)} in project ${quote(volume.project)}`);
  return [...missingProfiles, ...missingNetworks];
}
