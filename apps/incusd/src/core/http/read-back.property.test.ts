/** What a client wrote reads back unchanged. Terraform and Ansible take any difference for a change that they must undo. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import type { Fields, WrittenKind } from '../../../../../test/fixtures/written-objects.js';
import { KINDS, sendTo, startWrittenWorld } from '../../../../../test/fixtures/written-world.js';
import { Seeded } from '../../../../../test/simulation/seeded.js';
import { runSeed } from '../../../../../tools/test/seed.mjs';
import { sampleSize } from '../../../../../tools/test/sampling.mjs';

const ROUNDS = sampleSize(3);

const ACTION = 'It takes an action, and stores no object';
const NOT_TRIED: Readonly<Record<string, string>> = {
  '/cluster': ACTION,
  '/cluster/certificate': ACTION,
  '/images/aliases': 'A client that leaves out the name gets an error',
  '/instances': ACTION,
  '/instances/{name}/state': ACTION,
  '/warnings/{id}': ACTION,
  '/x-backup-recovery/items/{id}': ACTION,
  '/instances/{name}/nvram': 'Needs firmware',
  '/instances/{name}/nvram/{guid}/{var}': 'Needs firmware',
  '/networks/{networkName}/load-balancers/{listenAddress}': 'Needs OVN',
  '/networks/{networkName}/peers/{peerName}': 'Needs OVN',
  '/x-backup-repositories/{name}': 'Needs restic',
  '/x-backup-repositories/{name}/backups/{id}': 'Needs restic',
  '/x-stacks/{name}': 'It has no PUT, and `stack-policy.test.ts` reads its keys back',
};

const { paths: PATHS } = JSON.parse(readFileSync(join(import.meta.dirname, '../../../../../docs/reference/openapi.json'), 'utf8')) as {
  readonly paths: Readonly<Record<string, object>>;
};

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await startWrittenWorld();
  await sendTo(slice, 'POST', '/instances/kept/snapshots', { name: 'fixed' });
});
afterAll(() => slice.dispose());

const read = (kind: WrittenKind): Promise<Fields> => slice.ok('GET', `/1.0${kind.path}`);

const keysOf = (object: Fields, isWanted: (key: string) => boolean): Fields =>
  Object.fromEntries(Object.entries(object['config'] ?? {}).filter(([key]) => isWanted(key)));

const isServers = (kind: WrittenKind, key: string): boolean => key.startsWith('volatile.') || kind.added?.test(key) === true;

const withSets = ({ sets = [] }: WrittenKind, fields: Fields): Fields => ({
  ...fields,
  ...Object.fromEntries(sets.map((field) => [field, new Set(fields[field] as unknown[])])),
});

async function expectStored(kind: WrittenKind, written: Fields): Promise<Fields> {
  const shown = await read(kind);
  const config = keysOf(shown, (key) => key in ((written['config'] as Fields | undefined) ?? {}) || !isServers(kind, key));
  const compared = Object.keys(written).map((field) => [field, field === 'config' ? config : shown[field]]);
  expect(withSets(kind, Object.fromEntries(compared) as Fields)).toEqual(withSets(kind, kind.stored?.(written) ?? written));
  return shown;
}

/** As Terraform does: the new fields, with the rest of the object and the server's keys as they were read. */
function updated(kind: WrittenKind, before: Fields, written: Fields): Fields {
  const config = { ...keysOf(before, (key) => isServers(kind, key)), ...(written['config'] as Fields | undefined) };
  return { ...before, ...written, ...('config' in written ? { config } : {}) };
}

const update = async (kind: WrittenKind, written: Fields): Promise<void> =>
  sendTo(slice, 'PUT', kind.path, updated(kind, await read(kind), written));

test.each(Object.entries(KINDS))(
  '/1.0%s reads back as it was created or updated, and writing it back changes nothing',
  async (_route, kind) => {
    const random = new Seeded(runSeed());
    for (let round = 0; round < ROUNDS; round++) {
      const [first, second] = [kind.fields(random), kind.fields(random)];
      if (kind.creation !== undefined) {
        await sendTo(slice, 'POST', kind.creation[0], { ...kind.creation[1], ...first });
        await expectStored(kind, first);
      }
      await update(kind, second);
      const shown = await expectStored(kind, second);
      await sendTo(slice, 'PUT', kind.path, shown);
      expect(await read(kind)).toEqual(shown);
      if (kind.creation !== undefined) await sendTo(slice, 'DELETE', kind.path);
    }
  },
);

/** Up to three contents, in which this field has different values. */
function rivalsFor(kind: WrittenKind, field: string): Fields[] {
  const random = new Seeded(1);
  const meaning = (fields: Fields): unknown => withSets(kind, kind.stored?.(fields) ?? fields)[field];
  const rivals: Fields[] = [];
  for (let draw = 0; draw < 50 && rivals.length < 3; draw++) {
    const drawn = kind.fields(random);
    if (!rivals.some((rival) => isDeepStrictEqual(meaning(rival), meaning(drawn)))) rivals.push(drawn);
  }
  return rivals;
}

/** @returns Empty after a success. */
async function errorOf(method: 'PUT' | 'PATCH', kind: WrittenKind, body: Fields, etag: string): Promise<string> {
  const answer = await slice.ask(method, `/1.0${kind.path}`, body, { 'if-match': etag });
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

test.each(Object.entries(KINDS))('of two writes to /1.0%s with one ETag, one fails, whichever field they change', async (route, kind) => {
  const sample = kind.fields(new Seeded(1));
  if (kind.creation !== undefined) await sendTo(slice, 'POST', kind.creation[0], { ...kind.creation[1], ...sample });
  const methods = (['PUT', 'PATCH'] as const).filter((method) => method.toLowerCase() in (PATHS[`/1.0${route}`] ?? {}));
  for (const field of Object.keys(sample)) {
    const [base = {}, first, second = first] = rivalsFor(kind, field);
    if (first === undefined || second === undefined) continue;
    for (const method of methods) {
      await update(kind, base);
      const { metadata, headers } = await slice.ask('GET', `/1.0${kind.path}`);
      const bodies = [first, second].map((rival) => updated(kind, metadata, { [field]: rival[field] }));
      const errors = await Promise.all(bodies.map((body) => errorOf(method, kind, body, headers.etag ?? '')));
      expect([method, field, ...errors.sort()]).toEqual([method, field, '', expect.stringContaining("ETag doesn't match")]);
    }
  }
  if (kind.creation !== undefined) await sendTo(slice, 'DELETE', kind.path);
});

test.each([
  ['/instances/kept/snapshots/fixed', { config: { 'user.note': 'new' } }, 'read-only'],
  ['/instances/kept/snapshots/fixed', { description: 'new' }, 'read-only'],
  ['/storage-pools/pool/volumes/custom/data/snapshots/kept', { config: { 'user.note': 'new' } }, 'read-only'],
  ['/storage-pools/pool/volumes/container/kept/snapshots/fixed', { expires_at: '2098-01-01T00:00:00Z' }, 'expires with'],
  ['/cluster/groups/default', { members: [] }, 'only group'],
])('an edit of /1.0%s that cannot be applied is refused: %j', async (path, edit, cause) => {
  await expect(sendTo(slice, 'PUT', path, { ...(await slice.ok<Fields>('GET', `/1.0${path}`)), ...edit })).rejects.toThrow(cause);
});

test('every route with PUT or PATCH is tried, or listed with a reason', () => {
  const routes = Object.entries(PATHS).flatMap(([path, methods]) =>
    'put' in methods || 'patch' in methods ? [path.slice('/1.0'.length)] : [],
  );
  expect([...Object.keys(KINDS), ...Object.keys(NOT_TRIED)].sort()).toEqual(routes.sort());
});
