import { posix } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { because } from '@incus/base/refusal.js';
import { mendedBy } from '@incus/base/remedy.js';
import type { RunCache } from '@incus/api/instances/instance-run.js';
import { validateInstanceConfig } from '@incus/api/instances/instance-config.js';
import { plannedLifetime } from '@incus/api/instances/lifetime-rules.js';
import { parseByteSize } from '@incus/api/values/units.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { ApiError } from '@incus/client/api-error.js';
import { path } from '@incus/client/incus-client.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { OwnRequests } from '../../core/http/own-requests.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { rootPool } from '../core/device-selectors.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import { ImageSource, isRemote } from '../images/image-source.port.js';

interface CacheVolume {
  readonly pool: string;
  readonly name: string;
  readonly config: ConfigMap;
}

const refusal = (text: string): Error => invalid(text, because('invalid-value', 'x_run.caches'));

/** The caches of runs: custom volumes of this member. They are attached after the placement, and so cannot steer it (decision 144). */
@Injectable()
export class RunCaches {
  private readonly creations = new Locks();

  constructor(
    @StoreOf private readonly store: Store,
    @ImageSource private readonly images: ImageSource,
    @Inject(OwnRequests) private readonly requests: OwnRequests,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** Creates the volumes that this member lacks. @returns The request with a disk for each cache. */
  async attach(caller: Caller, post: InstancesPost): Promise<InstancesPost> {
    const caches = post.x_run?.caches ?? [];
    if (caches.length === 0) return post;
    const image = isRemote(post.source) ? undefined : await this.images.find(caller, post.source);
    const expanded = this.expand(caller, post, post.profiles ?? image?.profiles ?? ['default']);
    checkCaches(caches, expanded.devices);
    // A volume stays once it exists, because a different job may count on it. So mistakes are refused first.
    if (image !== undefined) validateInstanceConfig(image.type, post.config, { isExpanded: false });
    this.store.readNow((view) => plannedLifetime(getProject(view, caller.project).config, post.config));
    const devices = { ...post.devices };
    for (const [index, cache] of caches.entries()) {
      const volume = this.volumeOf(cache, expanded);
      await this.creations.run(`${caller.project}/${volume.pool}/${volume.name}`, () => this.ensure(caller, volume));
      devices[deviceName(index)] = { type: 'disk', pool: volume.pool, source: volume.name, path: cache.path };
    }
    return { ...post, devices };
  }

  private expand(caller: Caller, post: InstancesPost, names: readonly string[]): Pick<InstancesPost, 'config' | 'devices'> {
    const profiles = this.store.readNow((view) => requestedProfiles(view, effectiveProject(view, caller.project, 'profiles'), names));
    return expand(post, profiles);
  }

  private volumeOf(cache: RunCache, { config, devices }: Pick<InstancesPost, 'config' | 'devices'>): CacheVolume {
    const pool = cache.pool || rootPool(devices);
    // Names are unique in a shared pool, and only one member can mount a volume of RBD.
    const isShared = this.thisMember.isClustered && this.store.readNow((view) => sharedDriverOf(view, pool)) !== undefined;
    return {
      pool,
      name: isShared ? `${cache.name}.${this.thisMember.name}` : cache.name,
      config: {
        // Jobs may run as any user.
        'initial.mode': '0777',
        ...(cache.size !== '' && { size: cache.size }),
        ...(isTrue(config['security.idmap.isolated']) && { 'security.shifted': 'true' }),
      },
    };
  }

  private exists(caller: Caller, { pool, name }: CacheVolume): Promise<boolean> {
    return this.store.read((view) => {
      const project = effectiveProject(view, caller.project, 'storage.volumes');
      return findStorageVolume(view, { pool, project, name, type: 'custom', nodeId: this.thisMember.id }) !== undefined;
    });
  }

  /** An ordinary request, so that rights, quotas and the audit log apply. */
  private async ensure(caller: Caller, volume: CacheVolume): Promise<void> {
    if (await this.exists(caller, volume)) return;
    const { pool, name, config } = volume;
    const query = { project: caller.project, target: this.thisMember.isClustered ? this.thisMember.name : undefined };
    const body = { name, config, description: 'Cache of runs' };
    try {
      await this.requests.clientOf(caller).post(path`/1.0/storage-pools/${pool}/volumes/custom`, body, { query });
    } catch (error) {
      // Projects without their own volumes share one.
      if (await this.exists(caller, volume)) return;
      if (!(error instanceof ApiError) || error.status >= 500) throw error;
      const text = `Cannot create the cache ${quote(name)}: ${error.message}`;
      throw error.code === 'forbidden' ? new Fault('forbidden', text, mendedBy(error.remedy)) : refusal(text);
    }
  }
}

const deviceName = (index: number): string => `run-cache${index}`;

function checkSize(name: string, size: string): void {
  try {
    parseByteSize(size);
  } catch (error) {
    throw refusal(`Cannot create the cache ${quote(name)}: ${messageOf(error)}. Give a size such as 5GiB`);
  }
}

function checkCaches(caches: readonly RunCache[], devices: DevicesMap): void {
  const paths = new Set(
    Object.values(devices).flatMap((device) => (device['type'] === 'disk' ? [posix.resolve('/', device['path'] ?? '')] : [])),
  );
  for (const [index, { name, path: given, size }] of caches.entries()) {
    const mountPath = posix.resolve('/', given);
    if (!/^\w[\w.-]*$/.test(name)) throw refusal(`Invalid cache name ${quote(name)}: use letters, digits, ".", "_" and "-"`);
    if (!given.startsWith('/')) throw refusal(`The path of the cache ${quote(name)} must be absolute`);
    if (paths.has(mountPath)) throw refusal(`The cache ${quote(name)} has the path ${quote(mountPath)} of a different disk`);
    if (deviceName(index) in devices) throw refusal(`The device name ${quote(deviceName(index))} is reserved for a cache`);
    if (size !== '') checkSize(name, size);
    paths.add(mountPath);
  }
}
