/** Which services stop for a checkpoint, so that it has what they keep in memory (decision 100). */
import { type ApplyObject, type ApplyPlan, bareObject } from '@incus/api/server/apply.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { objectUrl } from '../../../projects/sets/object-names.js';

/** `stop` or `freeze`. */
export const CHECKPOINT_KEY = 'user.compose.checkpoint';

const MEMORY_STORE = /\b((redis|redis-stack|valkey|keydb)-server|dragonfly|mosquitto)\b/;
/** It logs each write, or saves nothing and would come back empty. */
const NEEDS_NO_STOP = /--appendonly\W+yes|--save[\s'"\\]*($|--)/;

export function isStoppedBy({ prepare = [], changes }: ApplyPlan, { project, name }: InstanceRecord): boolean {
  const state = objectUrl({ ...bareObject('instance', name), project }, 'state');
  const steps = [...prepare, ...changes.flatMap((change) => (change.action === 'update' ? change.steps : []))];
  return steps.some(({ type, url }) => type === 'stop' && url === state);
}

/** @param objects Those of the update, which may be the one that adds the key. */
export function savesAtStop({ name, ephemeral, expandedConfig: config }: InstanceRecord, objects: readonly ApplyObject[]): boolean {
  const wanted = objects.find((one) => one.kind === 'instance' && one.name === name);
  if (ephemeral || wanted?.state === 'once') return false;
  const choice = wanted?.config[CHECKPOINT_KEY] ?? config[CHECKPOINT_KEY];
  if (choice === 'stop' || choice === 'freeze') return choice === 'stop';
  const command = `${config['oci.entrypoint'] ?? ''} ${config['oci.command'] ?? ''}`;
  return MEMORY_STORE.test(command) && !NEEDS_NO_STOP.test(command);
}
