import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '@incus/base/fault.js';
import type { RunRequest } from '@incus/api/instances/instance-run.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { newLifetime } from '@incus/api/instances/lifetime-rules.js';
import { HOLDER_PREFIXES, isLifetimeKey, LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { findInstance, type InstanceRecord, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { requireInstanceAllowed } from '@incus/db/repositories/admission/admission.js';
import type { Caller } from '../../core/access/caller.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';
import { StoreOf } from '../../core/store.port.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstanceCreateService } from '../create/instance-create.service.js';
import { LifetimeSweeper } from '../lifetime/lifetime-sweeper.js';
import { GuestReadiness } from './guest-readiness.js';

/** An instance that exists only until it is released, or this daemon ends. */
export interface HeldInstance {
  readonly name: string;
  /** @throws Fault if its creation, start or boot fails */
  untilReady(signal: AbortSignal): Promise<InstanceRecord>;
  /** Ask before the release. */
  hasExpired(): boolean;
  /** Deletes it. It never rejects. @returns False if the instance still exists. */
  release(): Promise<boolean>;
}

/** They override profiles that were written for servers. */
const OWN_KEYS = {
  'backups.schedule': '@never',
  'boot.autorestart': 'false',
  'boot.autostart': 'false',
  'cluster.evacuate': 'force-stop',
  'healthcheck.disabled': 'true',
  'security.protection.delete': 'false',
  'snapshots.schedule': '@never',
};

/** Creates the instances of runs, and hands those that were kept ready over to a run. */
@Injectable()
export class RunInstances {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceCreateService) private readonly creation: InstanceCreateService,
    @Inject(GuestReadiness) private readonly readiness: GuestReadiness,
    @Inject(LifetimeSweeper) private readonly sweeper: LifetimeSweeper,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @TrustedClockOf private readonly time: TrustedClock,
  ) {}

  /** Resolves when the creation has begun. @throws Fault if it is refused */
  async launch(caller: Caller, post: InstancesPost, request: RunRequest, purpose: 'run' | 'ready'): Promise<HeldInstance> {
    const holder = `${HOLDER_PREFIXES[purpose]}${randomUUID()}`;
    const name = post.name || `run-${holder.slice(-12)}`;
    const own = { ...post, name, config: { ...OWN_KEYS, ...post.config }, ephemeral: false, start: true };
    const creation = await this.holding(holder, () => this.creation.create(caller, own, holder));
    return {
      name,
      untilReady: async (signal) => {
        await creation.done;
        if (creation.failure !== undefined) throw creation.failure as Error;
        const instance = this.store.readNow((view) => findInstance(view, caller.project, name));
        if (instance?.config[LIFETIME_KEYS.holder] !== holder) throw notFound(`Instance "${name}" was deleted before it was ready`);
        await this.readiness.wait(instance, request, signal);
        return instance;
      },
      hasExpired: () => this.sweeper.expiredHolders.has(holder),
      release: () => creation.done.then(() => this.sweeper.release(holder)),
    };
  }

  /**
   * Gives an instance to a run, with a lifetime that begins now.
   * @param isFit Asked in the transaction, while holding the instance's lock. @returns Undefined if it said no.
   * @throws Fault if the project has no room for a further instance
   */
  async handOver(
    caller: Caller,
    instance: InstanceRecord,
    asked: ConfigMap,
    isFit: (view: View) => boolean,
  ): Promise<HeldInstance | undefined> {
    const { id, name, project, config } = instance;
    const holder = `${HOLDER_PREFIXES.run}${randomUUID()}`;
    const cleared = Object.fromEntries(
      Object.keys(config)
        .filter(isLifetimeKey)
        .map((key) => [key, '']),
    );
    const nowMs = this.time.latestMs();
    const write = (): Promise<boolean> =>
      this.store.transaction(async (tx) => {
        if (!isFit(tx)) return false;
        // It has not counted against the project's limits so far.
        requireInstanceAllowed(tx, { before: undefined, after: instance });
        const lifetime = newLifetime(getProject(tx, project).config, asked, nowMs);
        patchInstanceConfig(tx, id, { ...cleared, ...lifetime, [LIFETIME_KEYS.holder]: holder });
        tx.emit(eventOf(caller, 'instance-updated', instance, { reason: 'run-began' }));
        return true;
      });
    if (await this.holding(holder, () => this.runtime.exclusiveSoon(id, 'update', write, { leavesFiles: true })))
      return {
        name,
        untilReady: async () => instance,
        hasExpired: () => this.sweeper.expiredHolders.has(holder),
        release: () => this.sweeper.release(holder),
      };
    await this.sweeper.release(holder);
    return undefined;
  }

  private holding<T>(holder: string, work: () => Promise<T>): Promise<T> {
    this.sweeper.hold(holder);
    return work().catch(async (error: unknown) => {
      await this.sweeper.release(holder);
      throw error;
    });
  }
}
