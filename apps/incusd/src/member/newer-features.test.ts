/** Compares this release with the previous one, which serves beside it. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { OLDEST_SERVED_SCHEMA } from '@incus/db/migrations/all.js';
import { FORWARDED } from '../access/forwarded.js';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import { configurationMetadata } from '../metadata/config-metadata.js';
import { type CallName, INTERNAL_CALLS, INTERNAL_SOCKETS } from './internal-calls.js';
import { type Configured, NEWER_CALLS, NEWER_SETTINGS } from './newer-features.js';

type Keys = Readonly<Record<string, readonly string[]>>;

const RELEASED = JSON.parse(readFileSync(join(import.meta.dirname, '../../../../test/fixtures/released/4a6279e4/known.json'), 'utf8')) as {
  readonly documented: Keys;
  readonly undocumented: Keys;
  readonly calls: readonly string[];
  readonly sockets: readonly string[];
  readonly forwardedHeaders: readonly string[];
};

/** For a new key of a different kind of object, first make its service call `requireSettings`. */
const ASK_THE_GATE = /^(server|cluster_group|project|instance|kernel|network_.*|storage_.*|devices\/.*)$/;

const keysOfThisRelease = (): (readonly [entity: string, key: string])[] =>
  Object.entries(configurationMetadata().configs).flatMap(([entity, groups]) =>
    Object.entries(groups).flatMap(([group, { keys }]) =>
      keys.flatMap(Object.keys).map((key) => [entity === 'devices' ? `devices/${group}` : entity, key] as const),
    ),
  );

function objectWith(entity: string, key: string): Configured {
  const config = { [key.replace('*', 'x')]: 'x' };
  const [, type, nictype] = /^devices\/([^_]+)(?:(?<=nic)_(\w+))?/.exec(entity) ?? [];
  return type === undefined
    ? { config, devices: {} }
    : { config: {}, devices: { one: { type, ...(nictype === undefined ? {} : { nictype }), ...config } } };
}

const isGated = (entity: string, key: string): boolean =>
  ASK_THE_GATE.test(entity) &&
  NEWER_SETTINGS.some(([uses, schema]) => schema > OLDEST_SERVED_SCHEMA && uses(objectWith(entity, key)).length > 0);

const isOfRemoteDriver = (entity: string): boolean => STORAGE_DRIVERS.get(entity.replace(/^storage_(volume_)?/, ''))?.remote === true;

const isReleased = (entity: string, key: string): boolean =>
  [RELEASED.documented, RELEASED.undocumented].some((keys) => keys[entity]?.includes(key));

test('every configuration key is either known to the previous release or gated', () => {
  // These are gated as the features `ovnNicBus`, `storageBuckets` and `sharedStorage`.
  const keys = keysOfThisRelease().filter(
    ([entity, key]) =>
      (entity !== 'devices/nic_ovn' || key !== 'io.bus') && !entity.startsWith('storage_bucket_') && !isOfRemoteDriver(entity),
  );
  expect(keys).toContainEqual(['devices/disk', 'wwn']);
  expect(keys.filter(([entity, key]) => isReleased(entity, key) === isGated(entity, key))).toEqual([]);
});

test('every internal call is either known to the previous release or gated, and none of its calls is gone', () => {
  const ungated = Object.entries(INTERNAL_CALLS).filter(([name]) => (NEWER_CALLS[name as CallName] ?? 0) <= OLDEST_SERVED_SCHEMA);
  expect(ungated.map(([, { method, path }]) => `${method} ${path}`).sort()).toEqual(RELEASED.calls);
  // Only an instance with a gated key, or a gated move, has replicas.
  expect(Object.values(INTERNAL_SOCKETS)).toEqual([...RELEASED.sockets, INTERNAL_SOCKETS.replicas]);
});

test('the previous release knows every forwarded header, except those that only a gated key needs', () => {
  const forScriptlets: readonly string[] = [FORWARDED.certificate, FORWARDED.claims];
  expect(
    Object.values(FORWARDED)
      .filter((header) => !forScriptlets.includes(header))
      .sort(),
  ).toEqual(RELEASED.forwardedHeaders);
});
