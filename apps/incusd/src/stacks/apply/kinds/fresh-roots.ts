/** When an instance gets a fresh root disk from the image that it already has (decision 106). */
import { Fault, invalid, publicMessageOf } from '@incus/base/fault.js';
import { SOURCE_DIGEST } from '@incus/api/images/oci-reference.js';
import type { InstanceSource } from '@incus/api/instances/instance.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import { RECREATE_KEY, SERVICE_KEY } from '@incus/api/server/stack.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { findImage } from '@incus/db/repositories/images/images.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { devicesOfType } from '../../../instances/core/device-selectors.js';
import { pathsOffDisks, unkeptPaths } from '../../../instances/oci/image-volumes.js';
import { objectUrl } from '../../../projects/stacks/object-names.js';
import type { Scene } from '../core/scene.js';
import { restartKeys } from './instance-content.js';
import type { InstanceImages } from './instance-images.js';

export interface Versions {
  readonly stored: InstanceRecord;
  readonly edited: InstanceRecord;
  readonly wanted: ApplyObject;
}

/** An unchanged file can change these: the names follow from the other services, and release 0.5.0 had a setting for the others. */
const KEEP_THE_ROOT = ['oci.dns.names', 'oci.dns.resolver', 'oci.init', 'oci.stdin', 'oci.tty'];

const localSource = (fingerprint: string): InstanceSource => ({ type: 'image', fingerprint, certificate: '', allow_inconsistent: false });

/** The image that an instance was made from: in the cache, or else by its digest, because its tag may have moved. */
export function presentImage(view: View, { project, config }: InstanceRecord, { source }: ApplyObject): InstanceSource | undefined {
  const fingerprint = config['volatile.base_image'];
  if (fingerprint && findImage(view, project, fingerprint) !== undefined) return localSource(fingerprint);
  const digest = config[`image.${SOURCE_DIGEST}`];
  if (!digest || source?.protocol !== 'oci' || !source.alias) return undefined;
  return { ...source, alias: `${source.alias.replace(/@.*/, '')}@${digest}` };
}

/** @returns The image for the fresh root disk. Undefined if the instance keeps its files. @throws Fault for one in `recreate` */
export async function freshRootSource(scene: Scene, images: InstanceImages, versions: Versions): Promise<InstanceSource | undefined> {
  const { stored, wanted } = versions;
  const isForced = scene.facts.recreate.includes(wanted.name);
  if (!isForced && !isChangedService(scene, versions)) return undefined;
  const keep = (reason: string): undefined => {
    scene.note(wanted, `It keeps its root disk, because ${reason}`);
    return undefined;
  };
  const reason = isForced ? undefined : reasonToKeep(scene, versions);
  if (reason !== undefined) return keep(reason);
  const pulled = scene.facts.pulled?.get(objectUrl(wanted));
  const source = pulled === undefined ? scene.read((view) => presentImage(view, stored, wanted)) : localSource(pulled.fingerprint);
  try {
    if (source === undefined) throw invalid('the server no longer has it');
    await images.require(scene, { ...wanted, source }, stored.type);
    return source;
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    const missing = `its image is not available: ${publicMessageOf(error)}. Update it to a newer image`;
    if (isForced) throw invalid(`It cannot be recreated, because ${missing}`);
    return keep(missing);
  }
}

function isChangedService({ facts }: Scene, { stored, edited, wanted }: Versions): boolean {
  const isService = facts.isCompose && SERVICE_KEY in wanted.config && isApplication(stored.config);
  const keys = restartKeys(stored, edited).filter((key) => !KEEP_THE_ROOT.includes(key));
  return isService && facts.isPartial !== true && keys.length > 0;
}

function reasonToKeep(scene: Scene, { stored, edited, wanted }: Versions): string | undefined {
  if (!isTrue(edited.expandedConfig[RECREATE_KEY])) return `it does not have ${RECREATE_KEY}=true`;
  if (isTrue(stored.expandedConfig['security.protection.delete'])) return 'it has security.protection.delete';
  if (!scene.may('POST', wanted, objectUrl(wanted, 'rebuild'))) return 'you may not rebuild it';
  const unkept = unkeptPaths(stored);
  if (unkept.length > 0) return `its image keeps data in ${unkept.join(', ')}, which is on no volume`;
  const copied = devicesOfType(edited.expandedDevices, 'disk').flatMap(([, disk]) => (isTrue(disk['initial.copy']) && disk['path']) || []);
  const filled = pathsOffDisks(copied, stored.expandedDevices);
  if (filled.length === 0) return undefined;
  return `the volume at ${filled.join(', ')} is filled from it. For a fresh one, apply again with --force-recreate`;
}
