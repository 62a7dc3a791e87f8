import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { dataVersionOf } from '@incus/api/instances/generation.js';
import { quote } from '@incus/api/values/go-text.js';
import { atOnce } from '@incus/base/at-once.js';
import { conflict } from '@incus/base/fault.js';
import { findInstanceById, getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { LOCK_TIMEOUT_MS } from '../../core/changes/lock-wait.js';
import { StoreOf } from '../../core/store.port.js';
import { nested } from '../../storage/core/nested.js';
import { VolumeInstants, WRITER_WAIT_MS } from '../../storage/custom-volumes/volume-instants.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { rootVolumeOf } from '../core/root-volume.js';
import { inLockOrder } from '../snapshots/writer-holds.js';
import type { ForkPlan, ForkRequest } from './fork-planner.js';
import { type ForkSource, ForkWriter } from './fork-writer.js';
import { VmIdentities } from './vm-identities.js';

const COPIES_AT_ONCE = 8;

const changed = (name: string): Error => conflict(`Instance ${quote(name)} was changed during the fork. Fork again`);

const contentOf = ({ config, expandedDevices }: InstanceRecord): unknown => [dataVersionOf(config, expandedDevices), expandedDevices];

/** Gives all forks the files of one instant: the first is copied from the frozen parent, and the others from the first. */
@Injectable()
export class ForkInstant {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(VolumeInstants) private readonly instants: VolumeInstants,
    @InstanceVolumeSnapshots private readonly roots: InstanceVolumeSnapshots,
    @Inject(ForkWriter) private readonly writer: ForkWriter,
    @Inject(VmIdentities) private readonly identities: VmIdentities,
  ) {}

  copy(request: ForkRequest, plans: readonly ForkPlan[], signal: AbortSignal): Promise<void> {
    const { type, config } = request.parent;
    // A VM that has never booted has no identity yet.
    if (type === 'container' || config['volatile.apply_template'] === 'create') return this.copyAll(request, plans, signal);
    return this.identities.renew(request, signal, async () => {
      await this.copyAll(request, plans, signal);
      return plans.map(({ volume: { project, name }, uuid }) => {
        const fork = this.store.readNow((view) => getInstance(view, project, name));
        if (fork.config['volatile.uuid'] !== uuid) throw changed(name);
        return fork;
      });
    });
  }

  private async copyAll(request: ForkRequest, [first, ...others]: readonly ForkPlan[], signal: AbortSignal): Promise<void> {
    if (first === undefined) return;
    await this.writer.reachSources(first);
    await this.capture(request, first, signal);
    if (others.length > 0) await this.multiply(request.caller, first, others, signal);
  }

  private capture({ caller, parent }: ForkRequest, plan: ForkPlan, signal: AbortSignal): Promise<void> {
    const volumes = plan.copies.map(({ from }) => from);
    // All instances come before the volumes, or the forks of two writers of a volume would wait for each other.
    const writers = inLockOrder([parent, ...this.instants.writersOf(volumes)]);
    const whileLocked = (): Promise<void> => {
      const locked = this.store.readNow((view) => writers.flatMap(({ id }) => findInstanceById(view, id) ?? []));
      const instance = locked.find(({ id }) => id === parent.id);
      if (instance?.project !== parent.project || !isDeepStrictEqual(contentOf(instance), contentOf(parent))) throw changed(parent.name);
      const source: ForkSource = {
        instance,
        volumes,
        timeoutMs: LOCK_TIMEOUT_MS,
        still: (copy) => this.instants.together({ caller, volumes, locked, signal }, [plan.volume, ...volumes], copy),
      };
      const write = (): Promise<void> => this.writer.write(caller, plan, source, signal);
      return locked.some(({ id }) => this.runtime.isRunning(id)) ? this.roots.withDraft(rootVolumeOf(instance), signal, write) : write();
    };
    const wait = writers.length > 1 ? { timeoutMs: WRITER_WAIT_MS } : {};
    return nested(writers, ({ id }, inner) => this.runtime.exclusive(id, 'snapshot', inner, wait), whileLocked);
  }

  private multiply(caller: Caller, first: ForkPlan, others: readonly ForkPlan[], signal: AbortSignal): Promise<void> {
    const { project, name } = first.volume;
    const { id } = this.store.readNow((view) => getInstance(view, project, name));
    return this.runtime.exclusive(id, 'snapshot', () => {
      const instance = this.store.readNow((view) => findInstanceById(view, id));
      // A different request may have started or replaced it before this lock.
      if (instance?.config['volatile.uuid.generation'] !== first.uuid || 'volatile.last_state.power' in instance.config)
        throw changed(name);
      const volumes = this.store.readNow((view) => first.copies.map(({ to }) => getStorageVolume(view, to)));
      return atOnce(others, COPIES_AT_ONCE, (plan) => this.writer.write(caller, plan, { instance, volumes }, signal));
    });
  }
}
