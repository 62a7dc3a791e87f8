import { splitSnapshotName } from '@incus/api/values/names.js';
import { findImagesAnywhere } from '@incus/db/repositories/images/images.repository.js';
import { listObjectsOfType } from '@incus/db/repositories/core/named-objects.repository.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { effectiveProjectOf, findProject, type ProjectFeature } from '@incus/db/repositories/projects/projects.repository.js';
import { membersOfVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { FEATURE_OF, type ObjectRef, type ObjectType } from '../entitlements.js';
import { objectId } from '../openfga/openfga-object.js';

/**
 * The names by which a scriptlet is asked about an object, as Incus writes them. Each object has one spelling, or a rule that denies
 * it could be passed with another. A reference without a name stands for all objects of its type.
 */
export function scriptletObjects(view: View, { type, project, name }: ObjectRef): string[] {
  const home = homeOf(view, { type, project, name });
  const objects = name === '' ? listObjectsOfType(view, type, home) : [{ project: home, name }];
  return objects.flatMap((object) => namesOf(view, { ...object, type }));
}

function homeOf(view: View, { type, project, name }: ObjectRef): string {
  const isOfInstance = type === 'storage_volume' && /^[^/]+\/(container|virtual-machine)\//.test(name);
  const feature = isOfInstance ? undefined : (FEATURE_OF as Partial<Record<ObjectType, ProjectFeature>>)[type];
  const found = feature && findProject(view, project);
  return feature === undefined || found === undefined ? project : effectiveProjectOf(found, feature);
}

function namesOf(view: View, object: ObjectRef): string[] {
  switch (object.type) {
    case 'instance':
      return [objectId({ ...object, name: splitSnapshotName(object.name).parent })];
    case 'image': {
      const images = findImagesAnywhere(view, object.name).filter(({ project }) => project === object.project);
      return images.length === 0 ? [objectId(object)] : images.map(({ fingerprint }) => objectId({ ...object, name: fingerprint }));
    }
    case 'storage_volume':
      return volumeNames(view, object);
    default:
      return [objectId(object)];
  }
}

/** In a cluster, the name of a volume in a local pool ends with its member. */
function volumeNames(view: View, object: ObjectRef): string[] {
  const [pool = '', type = '', name = ''] = object.name.split('/');
  const id = objectId({ ...object, name: `${pool}/${type}/${name}` });
  const isLocated = type === 'custom' || type === 'container' || type === 'virtual-machine';
  const nodes = isLocated ? membersOfVolume(view, { pool, project: object.project, type, name }) : [];
  const members = nodes.flatMap((node) => findNodeById(view, node)?.name ?? []).filter((member) => member !== 'none');
  return members.length === 0 ? [id] : members.map((member) => `${id}/${member}`);
}
