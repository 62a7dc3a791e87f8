import { randomBytes } from 'node:crypto';
import { dirname, join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { faultFrom, invalid, notImplemented } from '@incus/base/fault.js';
import { isTmpfsDisk } from '@incus/api/devices/devices.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { type InstanceRecord, setInstanceStateful } from '@incus/db/repositories/instances/instances.repository.js';
import { ensureStateKey, findStateKey } from '@incus/db/repositories/instances/state-keys.repository.js';
import { listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { InstanceDriver, InstanceHandle } from '@incus/drivers/instance/driver.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { MountSpec } from '@incus/drivers/instance/spec/mount.js';
import { canKeepState, type StateKeeping } from '@incus/drivers/instance/capabilities/state-keeping.js';
import { isPresent } from '@incus/drivers/host/files/if-present.js';
import { mkdir, rm, writeFile } from '@incus/drivers/host/lanes/files.js';
import { syncFileSystem } from '@incus/drivers/storage/trees/durable.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { keepsMemory } from '../../core/keeps-memory.js';
import { attachedDisks, attachedVolumes } from '../devices/disk/disk-selectors.js';
import { attachedNics } from '../devices/nic/nic-selectors.js';
import { runningSpec } from '../spec/running-spec.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { StateTransits, type Transit } from './state-transits.js';

/** In the instance's volume, as in Incus. That of a container is a directory. */
const fileOf = ({ volumePath }: InstanceSpec): string => join(volumePath, 'state');
const removeState = (spec: InstanceSpec): Promise<void> => rm(fileOf(spec), { recursive: true, force: true });

async function leaveTicket(spec: InstanceSpec, { token }: Transit): Promise<void> {
  await removeState(spec);
  await mkdir(fileOf(spec), { mode: 0o700 });
  await writeFile(join(fileOf(spec), token), '');
}

/** The stop unmounts a file system that only the container has, which writes it too. */
function hostDirectoryOf({ source, isFile, made }: MountSpec): string[] {
  if (made !== undefined) return made.kind === 'part' ? [made.directory] : [];
  return [isFile ? dirname(source) : source];
}

/** After a power cut, the memory of a container must not meet files that lack its last writes. */
async function syncDisks(spec: InstanceSpec): Promise<void> {
  if (spec.type !== 'container') return;
  const written = spec.mounts.filter(({ readonly }) => !readonly).flatMap(hostDirectoryOf);
  for (const path of [spec.volumePath, ...written]) if (await isPresent(path)) await syncFileSystem(path);
}

/** Spares most containers a look into their volume. */
const mayHaveState = (instance: InstanceRecord): boolean => instance.type !== 'container' || instance.stateful || keepsMemory(instance);

/**
 * The saved state of a stateful stop: the guest's memory and device state.
 *
 * It matches the disks only as they were at the stop. So the row says `stateful` only while the instance is stopped: if the daemon
 * dies during a start, the state is lost rather than used with disks that have changed.
 */
@Injectable()
export class SavedMemory {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(StateTransits) private readonly transits: StateTransits,
  ) {}

  /** @throws Fault if the instance does not support a stateful stop or start */
  require(
    { type, expandedConfig }: Pick<InstanceRecord, 'type' | 'expandedConfig'>,
    action: 'stop' | 'start',
  ): InstanceDriver & StateKeeping {
    const driver = this.keeper({ type }, 'stateful stop and start of containers');
    if (!isTrue(expandedConfig['migration.stateful']))
      throw invalid(`Stateful ${action} requires that the instance has migration.stateful be set to true`);
    return driver;
  }

  /** @param feature Named in the error for containers. @throws Fault `not-implemented` */
  keeper({ type }: Pick<InstanceRecord, 'type'>, feature: string): InstanceDriver & StateKeeping {
    const driver = this.runtime.driver(type);
    if (!canKeepState(driver)) throw notImplemented(feature);
    return driver;
  }

  /** @throws Fault if the instance cannot have a stateful snapshot */
  requireForSnapshot(instance: InstanceRecord): void {
    this.keeper(instance, 'stateful snapshots of containers');
    const [name] =
      attachedDisks(instance.expandedDevices).find(
        ([, disk]) => disk['path'] !== '/' && !isTmpfsDisk(disk) && !isTrue(disk['readonly']) && !isTrue(disk['dependent']),
      ) ?? [];
    if (instance.type === 'container' && name !== undefined)
      throw invalid(
        `A stateful snapshot would not have the files of disk ${quote(name)}, and the restored processes could damage them. Make the disk dependent or read-only`,
      );
  }

  /**
   * For a stateful snapshot, which contains the state as well as the disks.
   * @param copyDisks Copies the volume while the guest is paused.
   */
  async copy(instance: InstanceRecord, signal: AbortSignal, copyDisks: () => Promise<void>): Promise<void> {
    const driver = this.keeper(instance, 'stateful snapshots of containers');
    await this.runtime.requireNoReader(instance.id);
    const spec = await this.withFacts(instance, await runningSpec(this.runtime, this.specs, instance));
    try {
      await driver.copyState(spec, fileOf(spec), signal, copyDisks);
    } finally {
      await removeState(spec);
    }
  }

  /**
   * Saves the state and ends the guest; the caller records the stop. On failure, also without a quorum, the guest keeps running.
   * @param transit Takes the state instead of the volume. A power cut loses it, so the disks need not be synced.
   */
  async stop(instance: InstanceRecord, signal: AbortSignal, transit?: Transit): Promise<void> {
    const driver = this.require(instance, 'stop');
    await this.runtime.requireNoReader(instance.id, 'stop');
    const spec = await this.withFacts(instance, await runningSpec(this.runtime, this.specs, instance));
    const path = transit?.area.state ?? fileOf(spec);
    let isRecorded = false;
    const record = async (): Promise<void> => {
      if (transit !== undefined) await leaveTicket(spec, transit);
      if (instance.type === 'container') await this.volumes.writeBack(this.specs.volumeOf(instance), attachedVolumes(instance));
      if (transit === undefined) await syncDisks(spec);
      await this.record(instance, true);
      isRecorded = true;
    };
    await driver.saveState(spec, path, signal, record).catch(async (error: unknown) => {
      if (await this.isComplete(spec, path)) throw error;
      if (isRecorded) await this.record(instance, false);
      if (transit !== undefined) await removeState(spec);
      throw error;
    });
  }

  /** Checks the file too: a transaction that timed out may have been committed after the file was removed. */
  async has(instance: InstanceRecord): Promise<boolean> {
    if (!instance.stateful) return false;
    const spec = this.specs.known(instance);
    const transit = await this.transits.namedIn(instance.id, fileOf(spec));
    await Promise.allSettled([transit?.arrival]);
    return this.isComplete(spec, transit?.area.state ?? fileOf(spec));
  }

  async start(instance: InstanceRecord, spec: InstanceSpec, signal: AbortSignal): Promise<InstanceHandle> {
    const driver = this.require(instance, 'start');
    if (!instance.stateful) throw invalid('Instance has no existing state to restore');
    const transit = await this.transits.namedIn(instance.id, fileOf(spec));
    await transit?.arrival.catch((error: unknown) => Promise.reject(faultFrom('The memory of the container has not arrived', error)));
    const path = transit?.area.state ?? fileOf(spec);
    if (!(await this.isComplete(spec, path))) throw invalid('The saved state of the instance is missing: start it with --stateless');
    const complete = await this.withFacts(instance, spec);
    await this.record(instance, false);
    const handle = await driver.startFromState(complete, path, signal).catch(async (error: unknown) => {
      // Without the file the instance has run, and may have changed its disks.
      if (await this.isComplete(spec, path)) await this.record(instance, true);
      throw error;
    });
    // The guest runs, so its start must not fail. What stays is void, and the next save or start removes it or reports why it cannot.
    await Promise.allSettled([removeState(spec)]);
    return handle;
  }

  /** Whether the instance was saved into this transit, and has not started since. */
  async hasTicket(instance: InstanceRecord, transit: Transit): Promise<boolean> {
    if (!instance.stateful) return false;
    await this.volumes.reach(this.specs.volumeOf(instance));
    return (await this.transits.namedIn(instance.id, fileOf(this.specs.known(instance)))) === transit;
  }

  /** Replaces the instance's ticket with its state. After a failure the instance has no state. */
  async storeInVolume(instance: InstanceRecord, transit: Transit): Promise<void> {
    const spec = this.specs.known(instance);
    await Promise.allSettled([transit.arrival]);
    // The ticket of a state that has not arrived stays, because the source can still resume from its own copy.
    if (!(await this.isComplete(spec, transit.area.state))) return;
    try {
      await transit.area.copyTo(fileOf(spec));
      await syncDisks(await this.specs.complete(instance));
      await rm(join(fileOf(spec), transit.token));
    } catch (error) {
      await this.drop(instance, spec);
      throw error;
    }
  }

  /** At daemon start: removes a saved state that the previous daemon did not finish, and resumes the guest that was paused for it. */
  async removeLeftover(instance: InstanceRecord): Promise<void> {
    const driver = this.runtime.driver(instance.type);
    const isKept = instance.stateful && !this.runtime.isRunning(instance.id);
    if (isKept || !canKeepState(driver) || !mayHaveState(instance)) return;
    const spec = this.specs.known(instance);
    if (await isPresent(fileOf(spec))) {
      if (instance.type !== 'container' && this.runtime.isFrozen(instance.id)) {
        await driver.unfreeze(spec);
        this.runtime.setFrozen(instance.id, false);
      }
      await removeState(spec);
    }
    if (instance.stateful) await this.record(instance, false);
  }

  /** Before a stateless start. The file may also have come from a restored snapshot. */
  async drop(instance: InstanceRecord, spec: InstanceSpec): Promise<void> {
    if (!canKeepState(this.runtime.driver(instance.type)) || !mayHaveState(instance)) return;
    if (instance.stateful) await this.record(instance, false);
    await removeState(spec);
  }

  private isComplete({ type }: InstanceSpec, path: string): Promise<boolean> {
    const driver = this.runtime.driver(type);
    return (canKeepState(driver) ? driver.hasState?.(path) : undefined) ?? isPresent(path);
  }

  private async withFacts({ expandedDevices: devices }: InstanceRecord, spec: InstanceSpec): Promise<InstanceSpec> {
    if (spec.type !== 'container') return spec;
    const fresh = randomBytes(32).toString('hex');
    const key = this.store.readNow(findStateKey) ?? (await this.store.transaction(async (tx) => ensureStateKey(tx, fresh)));
    const ports = this.store.readNow((view) => listPortsOfInstance(view, spec.id));
    const meshAddresses = ports.flatMap(({ ipv4, ipv6 }) => [ipv4 ?? [], ipv6 ?? []].flat());
    const disks = attachedDisks(devices).map(([, { path, source }]) => JSON.stringify([path, source]));
    const nics = attachedNics(devices).map(([name, nic]) =>
      JSON.stringify([name, nic['network'], nic['ipv4.address'], nic['ipv6.address']]),
    );
    return { ...spec, state: { key: Buffer.from(key, 'hex'), meshAddresses, disks: disks.sort(), nics: nics.sort() } };
  }

  private record({ id }: InstanceRecord, isKept: boolean): Promise<void> {
    return this.store.transaction((tx) => setInstanceStateful(tx, id, isKept));
  }
}
