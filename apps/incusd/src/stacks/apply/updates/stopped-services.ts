/** Which services stop for a checkpoint, so that it has what they keep in memory (decision 100). */
import { type ApplyObject, type ApplyPlan, bareObject } from '@incus/api/server/apply.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { isHostDataDisk } from '@incus/api/server/stack.js';
import { objectUrl } from '../../../projects/stacks/object-names.js';
import type { Service } from '../../../projects/stacks/stack-services.js';
import { IMAGE_VOLUME_DEVICE } from '../kinds/image-volumes.js';

/** `stop` or `freeze`. */
export const CHECKPOINT_KEY = 'user.compose.checkpoint';

const MEMORY_STORE = /\b((redis|redis-stack|valkey|keydb)-server|dragonfly|mosquitto)\b/;
const LOGS_WRITES = /--appendonly\W+yes/;
const SAVES_NOTHING = /--(save|dbfilename)[\s='"\\]*($|--)/;
const SAVE_POINT = /--save\W+\d/;
/** Where the images of these programs save. */
const DATA_PATH = /^\/(data|mosquitto(\/data)?)\/?$/;
/** It may turn saving off. */
const SETTINGS_FILE = /\.conf\b|-server[\s'"]+[./]|--(include|flagfile)\b/;

export function isStoppedBy({ prepare = [], changes }: ApplyPlan, { project, name }: InstanceRecord): boolean {
  const state = objectUrl({ ...bareObject('instance', name), project }, 'state');
  const steps = [...prepare, ...changes.flatMap((change) => (change.action === 'update' ? change.steps : []))];
  return steps.some(({ type, url }) => type === 'stop' && url === state);
}

const wantedOf = ({ name }: InstanceRecord, objects: readonly ApplyObject[]): ApplyObject | undefined =>
  objects.find((one) => one.kind === 'instance' && one.name === name);

const choiceOf = (instance: InstanceRecord, objects: readonly ApplyObject[]): string | undefined =>
  wantedOf(instance, objects)?.config[CHECKPOINT_KEY] ?? instance.expandedConfig[CHECKPOINT_KEY];

const commandOf = ({ expandedConfig: config }: InstanceRecord): string =>
  `${config['oci.entrypoint'] ?? ''} ${config['oci.command'] ?? ''} ${config['environment.REDIS_ARGS'] ?? ''}`;

/** @param objects Those of the update, which may be the one that adds the key. */
export function savesAtStop(instance: InstanceRecord, objects: readonly ApplyObject[]): boolean {
  if (instance.ephemeral || wantedOf(instance, objects)?.state === 'once') return false;
  const choice = choiceOf(instance, objects);
  if (choice === 'stop' || choice === 'freeze') return choice === 'stop';
  const command = commandOf(instance);
  if (!MEMORY_STORE.test(command) || LOGS_WRITES.test(command) || SAVES_NOTHING.test(command)) return false;
  const disks = Object.entries(instance.expandedDevices).filter(
    ([, disk]) => DATA_PATH.test(disk['path'] ?? '') && !isTrue(disk['readonly']) && (Boolean(disk['pool']) || isHostDataDisk(disk)),
  );
  // A mount that the owner has chosen shows that the program saves, whatever its settings are.
  return SAVE_POINT.test(command) || disks.some(([device]) => !SETTINGS_FILE.test(command) || !device.startsWith(IMAGE_VOLUME_DEVICE));
}

/** Its owner forbids a stop, or a stop would delete it or empty it. */
export function mustStayUp(instance: InstanceRecord, objects: readonly ApplyObject[]): boolean {
  if (instance.ephemeral || choiceOf(instance, objects) === 'freeze') return true;
  const command = commandOf(instance);
  return MEMORY_STORE.test(command) && !LOGS_WRITES.test(command) && !savesAtStop(instance, objects);
}

/** Adds those that restart with a store, such as users of its network namespace. @param running In the order of their starts. */
export function withFollowers<One extends Service>(stores: readonly One[], running: readonly One[]): One[] {
  const restarted: One[] = [];
  for (const one of running) {
    const follows = restarted.some(({ object }) => one.object.restarts_with.includes(object.name));
    if (stores.includes(one) || (follows && !one.instance.ephemeral && one.object.state !== 'once')) restarted.push(one);
  }
  return restarted;
}
