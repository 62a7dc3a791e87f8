import type { Duplex } from 'node:stream';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, notImplemented } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { socketIdsOf } from '@incus/db/repositories/instances/socket-ids.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { InstanceDriver, InstanceHandle } from '@incus/drivers/instance/driver.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import {
  canMoveLive,
  type LiveConnect,
  type LiveMoving,
  type LiveOrder,
  type LocalCopyOrder,
  type ResumeOrder,
  tpmKeepsPool,
} from '@incus/drivers/instance/capabilities/live-migration.js';
import { clock } from '../../../core/clock.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { devicesOfType, rootDisk } from '../../core/device-selectors.js';
import { driverRef } from '../../core/driver-ref.js';
import { attachedDisks, attachedVolumes } from '../../devices/disk/disk-selectors.js';
import { runningSpec } from '../../spec/running-spec.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import { configChanges, withSocketId } from '../../spec/volatile-keys.js';
import { withConfig } from '../../core/with-config.js';
import { hostNameKeys } from '../../devices/nic/nic-volatile.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { type InstanceVolume, InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../../core/store.port.js';
import { liveStream } from './live-connections.js';
import { liveMigration } from './live-migration.js';
import { requireLastingAddresses } from '../../../networks/nics/lasting-addresses.js';

/** A VM that has arrived by live migration. It is paused until the move is committed. */
export interface LiveArrival {
  /** The keys that differ on this member, for the transaction that commits the move. */
  readonly changes: ConfigMap;
  /** Resumes the VM. */
  begin(): Promise<void>;
}

/** The steps that live migration adds to a move, at the source and at the target. */
@Injectable()
export class LiveMoves {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @param isHere The instance stays on this member, and changes its pool. @throws Fault that names what blocks a live migration */
  check(instance: InstanceRecord, { isHere }: { readonly isHere: boolean }): void {
    this.checkGuest(instance);
    const [tpm] = devicesOfType(instance.expandedDevices, 'tpm').map(([name]) => name);
    if (isHere && tpm !== undefined) throw tpmKeepsPool(tpm);
    if (isHere) return;
    this.store.readNow((view) => requireLastingAddresses(view, instance));
    requireMovable(instance, (pool) => this.volumes.isShared({ pool }));
    const { pool: root } = this.specs.volumeOf(instance);
    // swtpm would go on writing to the target's copy of the volume's files.
    if (this.volumes.isExclusive({ pool: root }) && tpm !== undefined)
      throw notImplemented(`live migration of a VM with a TPM in pool "${root}"`);
  }

  /** As {@link check}, for a migration to a different server, which sees no pool of this one. */
  checkForServer(instance: InstanceRecord): void {
    this.checkGuest(instance);
    requireMovable(instance, () => false);
  }

  private checkGuest(instance: InstanceRecord): void {
    this.driverOf(instance);
    if (this.runtime.isFrozen(instance.id)) throw invalid('A frozen instance cannot be live-migrated: resume it first');
  }

  /** Sends the memory and, unless the target sees it, the root disk. Resolves when the VM is paused at both ends. */
  send(
    instance: InstanceRecord,
    { target, token, isShared }: { readonly target: NodeRecord; readonly token: string; readonly isShared: boolean },
    order: Pick<LiveOrder, 'signal' | 'onProgress'>,
  ): Promise<void> {
    const dial: LiveConnect = async (name) =>
      liveStream(await this.peers.webSocket(target, 'liveMoves', new URLSearchParams({ move: token, name })));
    return this.sendOver(instance, dial, { ...order, isShared });
  }

  /** As {@link send}, over any connections. */
  async sendOver(
    instance: InstanceRecord,
    dial: LiveConnect,
    { isShared, signal, onProgress }: Pick<LiveOrder, 'signal' | 'onProgress'> & { readonly isShared: boolean },
  ): Promise<void> {
    const driver = this.driverOf(instance);
    const spec = await this.movableSpec(instance);
    const open: Duplex[] = [];
    const connect: LiveConnect = async (name) => {
      const stream = await dial(name);
      open.push(stream);
      if (signal.aborted) stream.destroy();
      return stream;
    };
    const lose = (): void => {
      for (const stream of open) stream.destroy();
    };
    signal.addEventListener('abort', lose, { once: true });
    try {
      const disks = isShared ? [] : [rootDisk(instance.expandedDevices)[0]];
      await driver.sendLive(spec, connect, { disks, signal, onProgress });
      // end() still delivers the buffered data.
      for (const stream of open) stream.end();
    } catch (error) {
      lose();
      throw error;
    } finally {
      signal.removeEventListener('abort', lose);
    }
  }

  /**
   * Copies the disk to another pool of this member. When this resolves, the instance is paused and both copies are equal.
   * @returns The spec that it has there.
   */
  async copyHere(instance: InstanceRecord, after: InstanceRecord, order: Omit<LocalCopyOrder, 'disks'>): Promise<InstanceSpec> {
    const driver = this.driverOf(instance);
    const before = await runningSpec(this.runtime, this.specs, instance);
    const spec = await this.specs.complete(after);
    await driver.copyLive(before, spec, { ...order, disks: [rootDisk(after.expandedDevices)[0]] });
    return spec;
  }

  /** At the target, after the volume has arrived and the connections are expected. */
  async receive(instance: InstanceRecord, volume: InstanceVolume, accept: LiveConnect, signal: AbortSignal): Promise<LiveArrival> {
    const { leaseEpoch } = this.runtime;
    const here = this.asHere(instance, volume);
    await this.volumes.borrow(volume, attachedVolumes(instance));
    const spec = await this.specs.complete(here, leaseEpoch);
    const resume = await this.load(instance, spec, accept, signal);
    return {
      changes: configChanges(instance.config, here.config),
      begin: async () => {
        await this.volumes.concludeMigration(volume, attachedVolumes(instance), true);
        const handle = await resume({ wasBorrowed: this.volumes.isExclusive(volume) });
        this.runtime.arrive(instance.id);
        this.runtime.started(instance.id, handle, clock.nowMs(), spec);
      },
    };
  }

  /** Starts the VM with the disk and the memory of the other end, and leaves it paused. @returns How to resume it. */
  async load(
    instance: InstanceRecord,
    spec: InstanceSpec,
    accept: LiveConnect,
    signal: AbortSignal,
  ): Promise<(order?: ResumeOrder) => Promise<InstanceHandle>> {
    const driver = this.driverOf(instance);
    refuseObstacle(driver, spec);
    await driver.receiveLive(spec, accept, signal);
    return async (order) => {
      const handle = await driver.resumeLocally(spec, order);
      if (handle === undefined) throw new Fault('internal', 'The VM stopped on the target before it could resume');
      return handle;
    };
  }

  /** Ends the QEMU of a VM that belongs to the other end. Safe to repeat. */
  async end(instance: InstanceRecord): Promise<void> {
    await this.driverOf(instance).endLocally(driverRef(instance));
    if (this.runtime.isRunning(instance.id)) this.runtime.stopped(instance.id);
  }

  /** Resolves when the local replica has the instance on this member, which may be before the source reports the commit. */
  untilHere({ id }: Pick<InstanceRecord, 'id'>): { readonly isHere: Promise<void>; readonly stop: () => void } {
    let stop = (): void => undefined;
    const isHere = new Promise<void>((resolve) => {
      stop = this.store.watch(({ changes }) => {
        if (!changes.some(({ table }) => table === 'instances')) return;
        if (this.store.readNow((view) => findInstanceById(view, id))?.nodeId === this.thisMember.id) resolve();
      });
    });
    return { isHere, stop };
  }

  /** The instance with its pool on this member, and with interface names and a vsock ID that are free on this host. */
  private asHere(instance: InstanceRecord, { pool }: InstanceVolume): InstanceRecord {
    const [name, root] = rootDisk(instance.expandedDevices);
    const moved = { ...instance, nodeId: this.thisMember.id, expandedDevices: { ...instance.expandedDevices, [name]: { ...root, pool } } };
    const taken = this.store.readNow((view) => socketIdsOf(view, this.thisMember.id));
    const here = withSocketId(moved, () => taken, { isNew: true });
    const names = this.store.readNow((view) => hostNameKeys(view, here));
    return withConfig(here, names);
  }

  /** @throws Fault `invalid` if a device or setting blocks live migration */
  async movableSpec(instance: InstanceRecord): Promise<InstanceSpec> {
    const spec = await runningSpec(this.runtime, this.specs, instance);
    refuseObstacle(this.driverOf(instance), spec);
    return spec;
  }

  private driverOf({ type }: InstanceRecord): InstanceDriver & LiveMoving {
    const driver = this.runtime.driver(type);
    if (canMoveLive(driver)) return driver;
    throw type === 'container' ? liveMigration() : notImplemented(`live migration of instances of type ${type}`);
  }
}

function refuseObstacle(driver: LiveMoving, spec: InstanceSpec): void {
  const obstacle = driver.liveObstacle(spec);
  if (obstacle !== undefined) throw invalid(`Live migration is not possible: ${obstacle}`);
}

/** @param isShared Whether both ends see a pool. @throws Fault `invalid` for settings that block live migration */
export function requireMovable(
  { expandedConfig, expandedDevices }: Pick<InstanceRecord, 'expandedConfig' | 'expandedDevices'>,
  isShared: (pool: string) => boolean,
): void {
  if (!isTrue(expandedConfig['migration.stateful']))
    throw invalid('Live migration requires migration.stateful to be set to true. Use --stateless to stop, move and start the instance');
  for (const [name, { source = '', pool = '' }] of attachedDisks(expandedDevices)) {
    const isMade = source === 'agent:config' || source === 'cloud-init:config';
    if (!isMade && (pool === '' || !isShared(pool)))
      throw invalid(`Live migration is not possible: device "${name}" is on this member only`);
  }
}
