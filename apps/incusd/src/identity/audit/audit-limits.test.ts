import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AuditEntry } from '@incus/api/access/audit.js';
import { appendAudit, listAudit } from '@incus/db/repositories/access/audit.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { RoleHolder } from '../../../../../test/fixtures/role-holder.js';
import { until } from '../../../../../test/fixtures/until.js';
import { REFUSALS_MAX } from './refusal-limit.js';

const OLD = '2020-01-01T00:00:00.000Z';
const OLD_COUNT = 6000;

let slice: DaemonSlice;
const entries = (user = ''): AuditEntry[] =>
  slice.store.readNow((view) => listAudit(view, { after: 0, limit: 2 * OLD_COUNT, user })).map(({ entry }) => entry);

beforeAll(async () => {
  slice = await DaemonSlice.start();
  const by = { at: OLD, member: 'none', user: 'former', protocol: 'unix', address: '@' };
  const old = { ...by, method: 'PUT', path: '/1.0', project: '', status: 200, objects: [], operation: '', revision: 1 };
  await slice.store.transaction(async (tx) => appendAudit(tx, new Map(Array.from({ length: OLD_COUNT }, (_, at) => [`old-${at}`, old]))));
  await slice.listen();
});
afterAll(() => slice.dispose());

test('retention removes every expired record in one round, however many there are', async () => {
  await until(() => entries('former').length === 0, 20_000, 'the old records to be removed');
  expect(entries().findLast(({ method }) => method === 'PRUNE')?.objects).toEqual([expect.stringMatching(`^${OLD_COUNT}:`)]);
});

test('a long path or project is cut in the record', async () => {
  const nobody = await RoleHolder.withRoles(slice, 'long');
  const long = 'a'.repeat(4000);
  expect((await nobody.ask('DELETE', `/1.0/profiles/${long}?project=${long}`)).status).toBe(403);
  const own = (): AuditEntry[] => entries(nobody.client.certificate.fingerprint);
  await until(() => own().length === 1, 5000, 'the record');
  expect(own()[0]?.project).toMatch(/^a{256}… \(4000 characters\)$/);
  expect(JSON.stringify(own()).length).toBeLessThan(2000);
});

test('refusals beyond the limit of a caller are counted, while its changes and other callers keep their records', async () => {
  const noisy = await RoleHolder.withRoles(slice, 'noisy', { role: 'operator', type: 'profile', name: 'default' });
  const quiet = await RoleHolder.withRoles(slice, 'quiet');
  // Refused by the rights on the path, by the service, and for a route that does not exist.
  const paths = ['/1.0/projects/default', '/1.0/certificates/ab', '/1.0/nothing'];
  for (let at = 0; at < REFUSALS_MAX + 50; at++) await noisy.ask('DELETE', paths[at % paths.length] ?? '');
  await quiet.ask('DELETE', '/1.0/projects/default');
  await noisy.ask('PATCH', '/1.0/profiles/default', { description: 'changed' });
  const of = ({ client }: RoleHolder, wanted: string): AuditEntry[] =>
    entries(client.certificate.fingerprint).filter(({ method }) => method === wanted);
  const dropped = (): number => of(noisy, 'DROPPED').reduce((sum, { objects }) => sum + Number(objects[0]), 0);
  await until(() => dropped() === 50 && of(noisy, 'PATCH').length === 1, 30_000, 'the count and the change');
  expect([of(noisy, 'DELETE').length, of(quiet, 'DELETE').length]).toEqual([REFUSALS_MAX, 1]);
});
