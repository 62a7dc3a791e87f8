import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ApplyName, ApplyObject } from '@incus/api/server/apply.js';
import { withoutDependentKey } from '@incus/db/repositories/storage/dependent-volumes.js';
import { getNode, listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volume-rows.js';
import {
  deleteStorageVolume,
  insertStorageVolume,
  type StorageVolumeRecord,
  updateStorageVolume,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { customVolumeUsers } from '@incus/db/repositories/storage/volume-users.js';
import type { View } from '@incus/db/store/store.js';
import { withPoolPresets } from '@incus/drivers/storage/config/volume-config.js';
import { clock } from '../../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { checkFree, requestedContent } from '../../../storage/custom-volumes/custom-volumes.js';
import { PoolMounts } from '../../../storage/pools/pool-mounts.js';
import { type StorageDrivers, StorageDriversOf } from '../../../storage/pools/storage-drivers.js';
import { checkVolumeChange, newVolumeConfig } from '../../../storage/custom-volumes/volume-checks.js';
import { editOf, wantedConfig } from '../../../projects/stacks/differences.js';
import { deleted, edited, type Found, type Kind, type Outcome, posted, requireSame } from '../core/kind.js';
import { collectionUrl, exactUrl, objectUrl, withTarget } from '../../../projects/stacks/object-names.js';
import type { Scene } from '../core/scene.js';
import { NewInstances } from './new-instances.js';
import { StorageVolumesPostSchema } from '@incus/api/storage/storage-volume.schema.js';
import { decode } from '@incus/api/values/decode.js';
import { PATH_VOLUME_KEYS } from '@incus/api/server/stack-data.js';

@Injectable()
export class VolumeKind implements Kind {
  constructor(
    @StorageDriversOf private readonly drivers: StorageDrivers,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(NewInstances) private readonly instances: NewInstances,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  find(scene: Scene, object: ApplyName): Found | undefined {
    const stored = scene.read((view) => this.stored(view, object));
    if (stored === undefined) return undefined;
    const { id, description, config, contentType } = stored;
    const located = { ...object, location: this.thisMember.isClustered ? object.location : '' };
    const pool = scene.read((view) => getStoragePool(view, this.thisMember.id, stored.pool));
    const presets = withPoolPresets(pool.config, 'custom', {}, contentType);
    const isFilled = (key: string): boolean =>
      key in presets || key.startsWith('block.') || (key === 'size' && contentType !== 'filesystem');
    const contentFor = (wanted: ApplyObject) => ({ config: wantedConfig(config, withoutDependentKey(wanted.config), isFilled) });
    return {
      config,
      contentFor,
      url: exactUrl(located),
      update: (wanted) => {
        // The client that is shown the plan repeats the copy first.
        if (PATH_VOLUME_KEYS.filling in config && scene.facts.isShown !== true)
          throw invalid('The copy of its directory is not complete. Apply again from the client that has it');
        requireSame('content_type', contentType, wanted.content_type);
        const after = {
          description: wanted.description ?? description,
          ...contentFor(wanted),
        };
        return edited(scene, located, editOf({ description, config }, after), async () => {
          const driver = await this.drivers.require(pool.driver);
          await (await scene.rehearsal()).transaction(async (tx) => {
            checkVolumeChange(tx, { driver, mounts: this.mounts }, stored, after);
            await updateStorageVolume(tx, id, after);
          });
        });
      },
      remove: async () => {
        if (scene.read((view) => customVolumeUsers(view, stored)).length > 0)
          throw invalid('The storage volume is still in use', coded('in-use'));
        await (await scene.rehearsal()).transaction((tx) => deleteStorageVolume(tx, id));
        return { ...deleted(located), deletes_data: true };
      },
    };
  }

  async create(scene: Scene, wanted: ApplyObject): Promise<Outcome> {
    const { name, pool, content_type } = wanted;
    const description = wanted.description ?? '';
    const post = decode(StorageVolumesPostSchema, {
      name,
      type: 'custom',
      content_type,
      description,
      config: withoutDependentKey(wanted.config),
    });
    const contentType = requestedContent(post);
    if (contentType === 'iso') throw invalid('Applying cannot fill an ISO volume. Import it with "incus storage volume import" first');
    const location = this.thisMember.isClustered ? await this.memberFor(scene, wanted) : '';
    const nodeId = location === '' ? this.thisMember.id : scene.read((view) => getNode(view, location)).id;
    const record = scene.read((view) => getStoragePool(view, nodeId, pool));
    const config = newVolumeConfig(
      { driver: await this.drivers.require(record.driver), spec: this.mounts.specOf(record) },
      this.mounts,
      post,
    );
    await (await scene.rehearsal()).transaction(async (tx) => {
      const key = { pool, project: effectiveProject(tx, wanted.project, 'storage.volumes'), type: 'custom', name, nodeId } as const;
      checkFree(tx, key);
      await insertStorageVolume(tx, { ...key, contentType, description, config, createdAt: clock.timestamp() });
    });
    return { ...posted(wanted, post, withTarget(collectionUrl(wanted), location)), location };
  }

  /** A volume goes where the first instance that attaches it is, or will be. */
  private async memberFor(scene: Scene, volume: ApplyObject): Promise<string> {
    const attacher = scene.attachers.get(objectUrl(volume));
    return volume.location || (attacher === undefined ? this.thisMember.name : this.instances.memberOf(scene, attacher));
  }

  private stored(view: View, { project, pool, name, location }: ApplyName): StorageVolumeRecord | undefined {
    const key = { pool, project: effectiveProject(view, project, 'storage.volumes'), type: 'custom', name } as const;
    const members = location === '' || !this.thisMember.isClustered ? listServers(view) : [getNode(view, location)];
    const found = new Map(members.flatMap(({ id }) => findStorageVolume(view, { ...key, nodeId: id }) ?? []).map((one) => [one.id, one]));
    if (found.size > 1) {
      const holders = [...found.values()].map((one) => one.location).join(', ');
      throw invalid(`Several members have a volume of this name: ${holders}. Keep only one, or say which one with "location"`);
    }
    return [...found.values()][0];
  }
}
