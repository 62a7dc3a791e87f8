/** Compares this release with each earlier one that serves beside it. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { RELEASE, releaseOfSchema } from '@incus/api/server/release.js';
import { migrations, OLDEST_SERVED_SCHEMA } from '@incus/db/migrations/all.js';
import { FORWARDED } from '../access/forwarded.js';
import { configurationMetadata } from '../../daemon/metadata/config-metadata.js';
import { type CallName, INTERNAL_CALLS, INTERNAL_SOCKETS } from './internal-calls.js';
import { type Configured, NEWER_CALLS, NEWER_FEATURES, NEWER_SETTINGS } from './newer-features.js';

type Keys = Readonly<Record<string, readonly string[]>>;

interface Release {
  readonly schema: number;
  readonly documented: Keys;
  readonly undocumented: Keys;
  readonly calls: readonly string[];
  readonly sockets: readonly string[];
  readonly forwardedHeaders: readonly string[];
}

function releaseOf(commit: string, schema: number): Release {
  const path = join(import.meta.dirname, '../../../../../test/fixtures/released', commit, 'known.json');
  return { ...(JSON.parse(readFileSync(path, 'utf8')) as Release), schema };
}

const RELEASES = [releaseOf('9d86195f8', 26)];

/** For a new key of a different kind of object, first make its service call `requireSettings`. */
const ASK_THE_GATE = /^(server|cluster_group|project|instance|kernel|network_.*|storage_.*|devices\/.*)$/;

/** They open what only an upgraded member closes, so they are needed from the first one on. The others keep them unread. */
const GRANTS = new Set(['restricted.networks.reach', 'restricted.networks.spoofing']);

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

const isGated = (released: Release, entity: string, key: string): boolean =>
  ASK_THE_GATE.test(entity) &&
  NEWER_SETTINGS.some(([uses, schema]) => schema > released.schema && uses(objectWith(entity, key)).length > 0);

const isReleased = (released: Release, entity: string, key: string): boolean =>
  [released.documented, released.undocumented].some((keys) => keys[entity]?.includes(key.replace(/^user\..*/, 'user.*')));

test.each(RELEASES)('every configuration key is either known to the release with schema $schema or gated', (released) => {
  const keys = keysOfThisRelease().filter(([, key]) => !GRANTS.has(key));
  expect(keys).toContainEqual(['devices/disk', 'wwn']);
  expect(keys.filter(([entity, key]) => isReleased(released, entity, key) === isGated(released, entity, key))).toEqual([]);
});

test.each(RELEASES)(
  'every internal call is either known to the release with schema $schema or gated, and none of its calls is gone',
  (released) => {
    const ungated = Object.entries(INTERNAL_CALLS).filter(([name]) => (NEWER_CALLS[name as CallName] ?? 0) <= released.schema);
    expect(ungated.map(([, { method, path }]) => `${method} ${path}`).sort()).toEqual(released.calls);
    expect(new Set(Object.values(INTERNAL_SOCKETS))).toEqual(new Set(released.sockets));
  },
);

test.each(RELEASES)('the release with schema $schema knows every forwarded header', (released) => {
  expect(Object.values(FORWARDED).sort()).toEqual(released.forwardedHeaders);
});

test('this release has a schema step of its own, and each earlier release that serves beside it is compared above', () => {
  const served = migrations.map(({ version }) => version).filter((schema) => schema >= OLDEST_SERVED_SCHEMA);
  const lastOfRelease = served.filter((schema) => releaseOfSchema(schema) !== releaseOfSchema(schema + 1));
  expect(lastOfRelease).toEqual([...RELEASES.map(({ schema }) => schema), migrations.length]);
  expect(releaseOfSchema(migrations.length)).toBe(RELEASE);
});

test('every gate waits for a schema step that exists, and that a served member can lack', () => {
  const needed = [...NEWER_SETTINGS.map(([, schema]) => schema), ...Object.values<number>(NEWER_FEATURES), ...Object.values(NEWER_CALLS)];
  expect(needed.filter((schema) => schema <= OLDEST_SERVED_SCHEMA || schema > migrations.length)).toEqual([]);
});
