import { namingRemovedLocks } from '@incus/api/ingress/route-locks.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceSnapshot } from '@incus/api/instances/instance-snapshot.js';
import type { Server } from '@incus/api/server/server.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { CodedError } from '../../coded-error.js';
import type { Call, Command } from '../../cli/command.js';
import { command, group } from '../../cli/command.js';
import type { FlagValues } from '../../cli/flags.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { emptyValues, parseKeyValues, splitOnce } from '../../input/key-values.js';
import { propertyText, setProperties, unsetProperty } from '../../input/properties.js';
import { writable } from '../../input/writable.js';
import { quoted } from '../../output/go-text.js';
import { yamlOf } from '../../output/render.js';
import { print, printRawLine } from '../../output/stdio.js';
import { profile } from '../profile/profile.js';
import { deviceCommands } from './device.js';
import { edit } from './edit.js';
import { metadata } from './metadata.js';
import { saveInstance } from './save-instance.js';
import type { Subject } from './subject.js';
import { serverOf, subjectOf } from './subject.js';
import { template } from './template.js';
import { trust } from './trust.js';

const target = textFlag('Cluster member name');

const get = command({
  name: 'get',
  usage: '[<remote>:][<instance>[/<snapshot>]] <key>',
  short: 'Get values for instance or server configuration keys',
  arity: [1, 2],
  flags: {
    expanded: boolFlag('Access the expanded configuration', 'e'),
    property: boolFlag('Get the key as an instance property', 'p'),
    target,
  },
  async run({ cli, args, flags }) {
    const key = args.at(-1)!;
    const subject = await subjectOf(cli, args.length > 1 ? args[0]! : '');
    if (subject.kind === 'server') {
      if (flags.expanded) throw new Error('--expanded cannot be used with a server');
      const client = await serverOf(subject.client, flags.target);
      const { value } = await client.get<Server>('/1.0');
      return printRawLine(value.config?.[key] ?? '');
    }
    if (flags.target !== '') throw new Error('--target cannot be used with instances');
    const { value } = await subject.client.get<Instance>(subject.url);
    if (flags.property) return printProperty(subject, value, key);
    const config = flags.expanded ? value.expanded_config : value.config;
    printRawLine(config?.[key] ?? '');
  },
});

function printProperty(subject: Exclude<Subject, { kind: 'server' }>, value: object, key: string): void {
  const isSnapshot = subject.kind === 'snapshot';
  try {
    printRawLine(propertyText(value, isSnapshot ? 'InstanceSnapshot' : 'InstancePut', key));
  } catch (error) {
    const where = isSnapshot ? `instance snapshot ${subject.name}` : `instance ${quoted(subject.name)}`;
    throw new Error(`The property ${quoted(key)} does not exist on the ${where}: ${messageOf(error)}`, { cause: error });
  }
}

const CHANGE_FLAGS = { property: boolFlag('', 'p'), target };
type ChangeFlags = FlagValues<typeof CHANGE_FLAGS>;

const set = command({
  name: 'set',
  usage: '[<remote>:][<instance>[/<snapshot>]] <key>=<value>...',
  short: 'Set instance or server configuration keys',
  long: `Set instance or server configuration keys

A single key can also be set in the older form:
    incus config set [<remote>:][<instance>] <key> <value>`,
  example: `incus config set [<remote>:]<instance> limits.cpu=2
    Limits the instance to two CPUs.

incus config set core.https_address=[::]:8443
    Makes the server listen on port 8443, over IPv4 and IPv6.`,
  arity: [1, -1],
  flags: { ...CHANGE_FLAGS, property: boolFlag('Set the key as an instance property', 'p') },
  run: (call) => change(call, call.flags, false),
});

const unset = command({
  name: 'unset',
  usage: '[<remote>:][<instance>[/<snapshot>]] <key>...',
  short: 'Unset instance or server configuration keys',
  arity: [1, -1],
  flags: { ...CHANGE_FLAGS, property: boolFlag('Unset the key as an instance property', 'p') },
  run: (call) => change(call, call.flags, true),
});

/** Whether the first argument is a key of the server, and not an instance or a remote. Names of instances have no dots. */
function beginsWithKey(args: readonly string[], remove: boolean): boolean {
  const first = args[0]!;
  const [name] = splitOnce(first.slice(first.indexOf(':') + 1), '/');
  if (first.includes('=') || name.includes('.')) return true;
  return remove ? args.length === 1 : args.length === 2 && !args[1]!.includes('=');
}

async function change({ cli, args }: Pick<Call, 'cli' | 'args'>, flags: ChangeFlags, remove: boolean): Promise<void> {
  const [argument = '', ...words] = beginsWithKey(args, remove) ? ['', ...args] : args;
  const subject = await subjectOf(cli, argument);
  const keys = remove ? emptyValues(words) : parseKeyValues(words);
  if (subject.kind === 'server') return changeServer(await serverOf(subject.client, flags.target), keys);
  if (flags.target !== '') throw new Error('--target cannot be used with instances');
  const read = await subject.client.get<Instance & InstanceSnapshot>(subject.url);
  const shape = subject.kind === 'snapshot' ? 'InstanceSnapshotPut' : 'InstancePut';
  const body = writable(read.value, shape);
  if (flags.property) changeProperties(body, shape, keys, remove);
  else if (subject.kind === 'snapshot') throw new Error('The is no config key to set on an instance snapshot.');
  else if (remove) body.config = withoutKeys(body.config, keys);
  else Object.assign(body.config, keys);
  if (subject.kind !== 'snapshot') return saveInstance(subject.client, subject.url, read, body);
  await (await subject.client.operation('PUT', subject.url, body, { etag: read.etag })).wait();
}

async function changeServer(client: IncusClient, keys: Readonly<Record<string, string>>): Promise<void> {
  const { value, etag } = await client.get<Server>('/1.0');
  await client.put('/1.0', { config: { ...value.config, ...keys } }, { etag });
}

function changeProperties(body: object, shape: 'InstancePut' | 'InstanceSnapshotPut', keys: Record<string, string>, remove: boolean): void {
  try {
    if (remove) for (const key of Object.keys(keys)) unsetProperty(body, shape, key);
    else setProperties(body, shape, keys);
  } catch (error) {
    throw new Error(`Error ${remove ? 'unsetting' : 'setting'} properties: ${messageOf(error)}`, { cause: error });
  }
}

function withoutKeys(present: ConfigMap, keys: ConfigMap): ConfigMap {
  const config = { ...present };
  for (const key of Object.keys(keys)) {
    if (!Object.hasOwn(config, key)) throw new CodedError('not-set', `Can't unset key '${key}', it's not currently set`);
    delete config[key];
  }
  return namingRemovedLocks(config, present);
}

const show = command({
  name: 'show',
  usage: '[<remote>:][<instance>[/<snapshot>]]',
  short: 'Show instance or server configurations',
  arity: [0, 1],
  flags: { expanded: boolFlag('Show the expanded configuration', 'e'), target },
  async run({ cli, args, flags }) {
    const subject = await subjectOf(cli, args[0] ?? '');
    if (subject.kind === 'server') {
      if (flags.expanded) throw new Error('--expanded cannot be used with a server');
      const client = await serverOf(subject.client, flags.target);
      const { value } = await client.get<Server>('/1.0');
      return print(yamlOf(value, 'ServerPut'));
    }
    if (flags.target !== '') throw new Error('--target cannot be used with instances');
    const { value } = await subject.client.get<Instance>(subject.url);
    const shown = flags.expanded ? { ...value, config: value.expanded_config, devices: value.expanded_devices } : value;
    print(yamlOf(shown, subject.kind === 'snapshot' ? 'InstanceSnapshot' : 'InstancePut'));
  },
});

/** The older place of `profile`. */
const oldProfile: Command = { ...profile, hidden: true };

export const config = group({
  name: 'config',
  short: 'Manage instance and server configuration options',
  commands: [deviceCommands('instance'), edit, get, metadata, oldProfile, set, show, template, trust, unset],
});
