import { isTrue, quote } from '@incus/api/values/go-text.js';
import { effectiveProject, findProject, listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { RemovedNodes, VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import { ownerOf } from '../core/volume-names.js';

/** Whether every project that can use the volume may run privileged containers, and so create device nodes itself. */
export function allowsDeviceNodes(view: View, volume: VolumeRef): boolean {
  const owner = findProject(view, ownerOf(volume, false)?.project ?? '');
  if (owner === undefined) return false;
  const users =
    volume.type === 'custom' ? listProjects(view).filter(({ name }) => effectiveProject(view, name, 'storage.volumes') === owner.name) : [];
  return [owner, ...users].every(({ config }) => !isTrue(config['restricted']) || config['restricted.containers.privilege'] === 'allow');
}

export function removedNodesMessage(volume: VolumeRef, { count, examples }: RemovedNodes): string {
  const { project = '', name = volume.diskName } = ownerOf(volume, false) ?? {};
  const what = `${volume.type === 'custom' ? 'volume' : 'container'} ${quote(name)} in project ${quote(project)}`;
  const paths = [...examples.map((path) => quote(path.slice(0, 200))), ...(count > examples.length ? ['...'] : [])];
  return `Removed ${count} device ${count === 1 ? 'node' : 'nodes'} from ${what}: ${paths.join(', ')}`;
}
