import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { validateInstanceConfig } from '@incus/api/instances/instance-config.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { plannedLifetime } from '@incus/api/instances/lifetime-rules.js';
import { InstancesPostSchema } from '@incus/api/instances/instance.schema.js';
import { decode } from '@incus/api/values/decode.js';
import { memberRefusal } from '@incus/db/repositories/admission/project-rules.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { snapshotCounts } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { type Caller, daemonIn } from '../../core/access/caller.js';
import { demandReferences } from '../../core/access/referenced-objects.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { ImageSource, isRemote, type SourceImage } from '../images/image-source.port.js';
import { InstancePlacement } from '../placement/instance-placement.service.js';
import { READY_KEY } from '../spec/volatile-keys.js';
import { type HeldInstance, RunInstances } from './run-instances.js';
import { originOf, type ReadyOrigin } from './ready-origin.js';

export interface ReadyInstance {
  readonly held: HeldInstance;
  /** As it was at its start. */
  readonly instance: InstanceRecord;
  /** As it was before its creation. */
  readonly origin: ReadyOrigin;
  /** Names its entry of `run.ready`. */
  readonly entry: string;
}

/** Whether a request chooses nothing but an image, its profiles and a lifetime. */
const isPlain = (post: InstancesPost): boolean =>
  [post.name, post.architecture, post.description, post.instance_type].every((text) => text === '') &&
  Object.keys(post.devices).length === 0 &&
  Object.keys(post.config).every((key) => key.startsWith('lifetime.'));

/** Everything that an edit, a restart or a profile changes. The guest itself reports that it is ready, and its addresses. */
function settingsOf({ project, name, nodeId, lastUsedAt, profiles, expandedConfig, expandedDevices }: InstanceRecord): unknown {
  const config = Object.entries(expandedConfig).filter(([key]) => key !== READY_KEY && !key.endsWith('.last_state.ip_addresses'));
  return { project, name, nodeId, lastUsedAt, profiles, config, expandedDevices };
}

/** The booted instances of this member that wait for a run. One that leaves this set never returns. */
@Injectable()
export class ReadyInstances {
  readonly waiting = new Set<ReadyInstance>();

  constructor(
    @StoreOf private readonly store: Store,
    @ImageSource private readonly images: ImageSource,
    @Inject(RunInstances) private readonly instances: RunInstances,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstancePlacement) private readonly placement: InstancePlacement,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @returns Undefined unless one is just what the request would create. @throws Fault as the creation would */
  async claim(caller: Caller, post: InstancesPost): Promise<HeldInstance | undefined> {
    const ofProject = (): ReadyInstance[] => [...this.waiting].filter(({ instance }) => instance.project === caller.project);
    if (!isPlain(post) || ofProject().length === 0 || !this.serves(caller.project)) return undefined;
    const image = await (isRemote(post.source)
      ? this.images.cached(caller, post.source, post.type)
      : this.images.find(caller, post.source));
    if (image === undefined || (post.type || image.type) !== image.type) return undefined;
    // A creation does not take the profiles of a remote image.
    const profiles = post.profiles ?? (isRemote(post.source) ? ['default'] : undefined);
    const isFit = (view: View, one: ReadyInstance): boolean => this.isFit(view, one, image, profiles);
    const found = this.store.readNow((view) => ofProject().find((one) => this.isIdle(one) && isFit(view, one)));
    if (found === undefined) return undefined;
    validateInstanceConfig(image.type, post.config, { isExpanded: false });
    this.store.readNow((view) => {
      demandReferences(view, caller, caller.project, found.instance);
      plannedLifetime(getProject(view, caller.project).config, post.config);
    });
    this.waiting.delete(found);
    try {
      return await this.instances.handOver(caller, found.instance, post.config, (view) => isFit(view, found));
    } finally {
      // It deletes the instance unless the run has it.
      void found.held.release();
    }
  }

  /** Whether this member may start the runs of a project. */
  serves(project: string): boolean {
    return !this.thisMember.isEvacuated && this.store.readNow((view) => memberRefusal(view, project, this.thisMember.id)) === undefined;
  }

  /** Resolves when the creation has begun. @throws Fault if it is refused */
  async launch(project: string, { fingerprint, type }: SourceImage, signal: AbortSignal): Promise<HeldInstance> {
    const caller = daemonIn(project, signal);
    const asked = decode(InstancesPostSchema, { type, source: { type: 'image', fingerprint } });
    // The placement scriptlet may refuse this member.
    const { post } = await this.placement.choose(caller, asked, this.thisMember.name);
    signal.throwIfAborted();
    return this.instances.launch(caller, post, { timeout: 0, no_wait: false }, 'ready');
  }

  /** @throws Fault `not-found` for a missing profile */
  originOf(view: View, project: string, image: SourceImage, profiles = image.profiles ?? ['default']): ReadyOrigin {
    return originOf(view, this.thisMember, project, image, profiles);
  }

  /** @param name An alias or a fingerprint. @throws Fault `not-found` */
  imageOf(caller: Caller, name: string): Promise<SourceImage> {
    const named = /^[0-9a-f]{12,64}$/.test(name) ? { fingerprint: name } : { alias: name };
    return this.images.find(caller, { type: 'image', certificate: '', allow_inconsistent: false, ...named });
  }

  isRunning({ instance: { id } }: ReadyInstance): boolean {
    return this.runtime.isRunning(id) && !this.runtime.isFrozen(id) && !this.runtime.isFailing(id);
  }

  /** Whether it runs as it was started, and a creation from the image would give the same guest now. */
  isFit(view: View, one: ReadyInstance, image: SourceImage, profiles = image.profiles ?? ['default']): boolean {
    const { instance, origin } = one;
    const now = findInstanceById(view, instance.id);
    if (now === undefined || !this.isRunning(one) || !isDeepStrictEqual(settingsOf(now), settingsOf(instance))) return false;
    if (!isDeepStrictEqual([...now.profiles], [...profiles]) || snapshotCounts(view, [now.id]).get(now.id)) return false;
    return isDeepStrictEqual(this.originOf(view, now.project, image, profiles), origin);
  }

  private isIdle({ instance }: ReadyInstance): boolean {
    return (this.runtime.activity(instance.id) ?? 'describe') === 'describe';
  }
}
