import { expect, test } from '@jest/globals';
import type { Item, LostObject } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import { derivedSeries } from '../core/series.js';
import { configAt } from './recovered-members.js';
import { creationConfig, poolProblems } from './recovered-pools.js';
import { type FoundBackup, type RecoveryFacts, recoverySteps } from './recovery-steps.js';

/** The server was backed up on day 10, and the recovery began on day 20. */
const day = (number: number): string => new Date(Date.UTC(2026, 0, number)).toISOString();
const SETTINGS = { description: 'newer', config: {} };

const lost = (name: string, fields: Partial<Item<LostObject>> = {}): Item<LostObject> => ({
  ...{ id: 1, state: 'pending', kind: 'instance', project: 'default', pool: 'fast', name, member: 'one' },
  ...{ createdAt: day(2), settings: SETTINGS, grants: [], ...fields },
});
const backup = (name: string, on: number, fields: Partial<FoundBackup> = {}): FoundBackup => {
  const subject = { type: fields.type ?? 'container', project: 'default', pool: 'fast', name, createdAt: day(2) };
  const made = {
    id: `${name}@${on}`,
    repository: 'offsite',
    series: derivedSeries({ ...subject, kind: subject.type === 'custom' ? 'custom' : 'instance' }),
    location: 'one',
    created_at: day(on),
  };
  return { ...subject, ...made, size: 1, added: 1, ...fields };
};
const plan = (objects: Item<LostObject>[], backups: FoundBackup[], facts: Partial<RecoveryFacts> = {}): ReturnType<typeof recoverySteps> =>
  recoverySteps({
    recovery: { kind: 'recovery', backedUpAt: day(10), beganAt: day(20), notices: [] },
    ...{ objects, backups, targetOf: (member) => member, existing: () => undefined, ...facts },
  });

test('the newer of the two backups decides settings, pool and member', () => {
  const { steps } = plan(
    [lost('a'), lost('b')],
    [backup('a', 3), backup('a', 5, { location: 'two' }), backup('b', 11, { location: 'two' })],
  );
  expect(steps).toMatchObject([
    { backup: { id: 'a@5' }, settings: SETTINGS, pool: 'fast', target: 'one' },
    { backup: { id: 'b@11' }, settings: null, pool: '', target: 'two' },
  ]);
});

test('a stack that was spread over members after its first backup comes back from its latest run', () => {
  const ofStack = (name: string, on: number, location: string, held: readonly string[]): FoundBackup => {
    const services = ['app', 'db'].map((one) => ({ name: one, backup: held.includes(one) ? `${one}@${on}` : '' }));
    const { series } = backup(held[0] ?? '', on);
    return backup(name, on, { location, set: `${location}@${on}`, stack: { name: 'shop', series, services } });
  };
  const together = ['app', 'db'].map((name) => ofStack(name, 3, 'one', ['app', 'db']));
  const { steps } = plan([lost('app'), lost('db')], [...together, ofStack('app', 5, 'one', ['app']), ofStack('db', 5, 'two', ['db'])]);
  expect(steps.map((step) => step.backup?.id)).toEqual(['app@5', 'db@5']);
});

test('a backup from the future is used only if there is no other, and is named', () => {
  const { steps, notices } = plan([lost('a'), lost('b')], [backup('a', 5), backup('a', 700), backup('b', 700)]);
  expect(steps.map((step) => step.backup?.id)).toEqual(['a@5', 'b@700']);
  expect(notices).toEqual([expect.stringContaining('dated in the future'), expect.stringContaining('a@700')]);
});

test('a backup of an earlier instance of the same name is not restored', () => {
  expect(plan([lost('web', { createdAt: day(1) })], [backup('web', 5)])).toEqual({
    steps: [],
    lost: ['instance default/web'],
    notices: [
      'These have no backup, and are lost:',
      '  instance default/web',
      expect.stringContaining('deleted'),
      '  instance default/web',
    ],
  });
});

test('what the database does not know is restored if it is newer, and named in any case', () => {
  const { steps, notices } = plan([], [backup('deleted', 9), backup('late', 11), backup('late', 12)]);
  expect(steps).toMatchObject([{ id: 0, backup: { id: 'late@12' }, starts: false }]);
  expect(notices.join('\n')).toMatch(/newer.*\n {2}instance default\/late\n.*deleted.*\n {2}instance default\/deleted$/);
});

test('an instance keeps the backups of its former name, and takes the name of a newer backup', () => {
  const [stored, linked] = [lost('a', { series: 'A' }), lost('b', { lastBackups: ['former@5'] })];
  const backups = [backup('old', 4, { series: 'A' }), backup('former', 5), backup('next', 11, { series: 'C' })];
  const { steps, notices } = plan([stored, linked, lost('c', { series: 'C' })], backups);
  expect(steps.map((step) => [step.name, step.backup?.id])).toEqual([
    ['a', 'old@4'],
    ['b', 'former@5'],
    ['next', 'next@11'],
  ]);
  expect(notices).toEqual([]);
});

test('an instance that has got the name of a renamed one does not get its backups', () => {
  const { steps, lost: gone } = plan(
    [lost('api', { series: 'A' }), lost('web', { createdAt: day(6) })],
    [backup('web', 5, { series: 'A' })],
  );
  expect([steps.map(({ name }) => name), gone]).toEqual([['api'], ['instance default/web']]);
});

test('a requested time holds for all that is restored', () => {
  const recovery = { kind: 'recovery', backedUpAt: day(10), beganAt: day(20), until: day(12), notices: [] } as const;
  const backups = [backup('a', 5), backup('a', 12), backup('a', 13), backup('b', 13), backup('late', 13)];
  const { steps, lost: gone } = plan([lost('a'), lost('b')], backups, { recovery });
  expect([steps.map((step) => step.backup?.id), gone]).toEqual([['a@12'], ['instance default/b']]);
});

test('volumes come first, then instances by their priority', () => {
  const start = (priority: number): Partial<LostObject> => ({ start: { priority, delaySeconds: 0 } });
  const objects = [lost('web', start(0)), lost('db', start(5)), lost('data', { kind: 'custom' })];
  const { steps } = plan(objects, [backup('web', 5), backup('db', 5), backup('data', 5, { type: 'custom' })]);
  expect(steps.map(({ name }) => name)).toEqual(['data', 'db', 'web']);
});

test('volumes of one name get the backups of their members, and do not replace each other after a move', () => {
  const objects = ['two', 'one'].map((member) => lost('data', { kind: 'custom', member }));
  const backups = [backup('data', 5, { type: 'custom' }), backup('data', 6, { type: 'custom', location: 'two' })];
  expect(plan(objects, backups).steps.map((step) => [step.target, step.backup?.id, step.error])).toEqual([
    ['two', 'data@6', ''],
    ['one', 'data@5', ''],
  ]);
  expect(plan(objects, backups, { targetOf: () => 'one' }).steps.map((step) => [step.backup?.id, step.error])).toEqual([
    ['data@5', ''],
    ['data@6', expect.stringContaining('Its name is taken')],
  ]);
});

test('a repeated plan has only what is left', () => {
  const objects = [lost('a', { state: 'done' }), lost('b', { state: 'restored' }), lost('c')];
  const backups = [...['a', 'b', 'c'].map((name) => backup(name, 5)), backup('late', 11)];
  expect(plan(objects, backups, { existing: () => day(2) }).steps).toMatchObject([
    { name: 'b', backup: null, settings: null },
    { name: 'c', backup: null, settings: SETTINGS },
  ]);
});

test('an instance that was created during the recovery does not count as the restored one', () => {
  expect(plan([lost('web')], [backup('web', 5)], { existing: () => day(21) }).steps[0]?.error).toContain('Its name is taken');
});

test('listeners follow the address of their member, but never become wildcards', () => {
  const [address, others] = ['10.0.0.1:8443', { 'core.metrics_address': ':9100', 'core.bgp_routerid': '10.0.0.1' }];
  const config = { 'cluster.https_address': address, 'core.https_address': '10.0.0.1', 'core.dns_address': '10.0.0.1:53', ...others };
  expect(configAt({ address, config }, '[fd00::1]:8443')).toEqual({ 'core.dns_address': '[fd00::1]:53', ...others });
  expect(configAt({ address, config }, ':8443')).toEqual({ 'core.dns_address': '10.0.0.1:53', ...others });
});

test('a pool on a disk is left to the operator, without the consent to wipe it', () => {
  const disk = { name: 'fast', driver: 'btrfs', config: { source: 'uuid', 'volatile.initial_source': '/dev/sdb', 'source.wipe': 'true' } };
  const file = { name: 'loop', driver: 'zfs', config: { source: '/var/lib/incus/disks/loop.img', size: '5GiB' } };
  expect(poolProblems([disk, file], [])).toEqual([expect.stringMatching(/incus storage create fast btrfs source=\/dev\/sdb$/)]);
  expect(creationConfig(file)).toEqual({ size: '5GiB' });
});
