import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { type Inbox, type Mail, startMailServer } from '../fixtures/notification-receivers.js';
import { until } from '../fixtures/until.js';

let cluster: FakeCluster;
let inbox: Inbox<Mail>;

beforeAll(async () => {
  [cluster, inbox] = [await FakeCluster.start('notifications', 3), await startMailServer()];
}, 120_000);
afterAll(async () => {
  await cluster.dispose();
  await inbox.close();
});

const bodyLines = (): string[] => inbox.messages.flatMap(({ text }) => text.slice(text.indexOf('\r\n\r\n')).split('\r\n'));
const count = (line: RegExp): number => bodyLines().filter((one) => line.test(one)).length;
const arrived = (line: RegExp): Promise<void> => until(() => count(line) > 0, 60_000, `a mail with ${line}`);
const ours = (member: number, ...args: string[]): string => cluster.member(member).ok(args, { client: 'ours' });

test('the cluster tells once of a finding, a lost leader and a lost quorum, and once of their ends', async () => {
  await until(() => ours(1, 'cluster', 'list', '-f', 'csv').match(/database(-leader)?("|,)/g)?.length === 4, 30_000, 'three voters', 500);
  const keys = [`server=${inbox.address}`, 'tls=none', 'from=incus@example.org', 'to=ops@example.org', 'delay=2'];
  ours(1, 'notification', 'create', 'ops', 'email', ...keys);
  expect(ours(2, 'notification', 'list', '-f', 'csv')).toMatch(/^ops,email,ops@example.org,warning/);
  expect(await cluster.member(2).incusInBackground(['notification', 'test', 'ops', '--target', 'm3'])).toBe(0);
  expect(count(/As seen from m3/)).toBe(1);

  const leader = Number(/^m(\d).*database-leader/m.exec(ours(1, 'cluster', 'list', '-f', 'csv'))?.[1]);
  const [second = 0, survivor = 0] = [1, 2, 3].filter((member) => member !== leader);
  ours(survivor, 'cluster', 'evacuate', `m${survivor}`, '--force');
  const evacuated = /^\[WARNING\] m\d: The member is evacuated/;
  await arrived(evacuated);
  await until(
    () => ours(leader, 'admin', 'sql', 'global', 'SELECT reported FROM notification_targets').includes('evacuated'),
    10_000,
    'the record',
  );

  await cluster.member(leader).crash();
  const unreachable = new RegExp(`^\\[WARNING\\] m${leader}: The member is unreachable`);
  await arrived(unreachable);
  await until(
    () => ours(survivor, 'admin', 'sql', 'global', 'SELECT reported FROM notification_targets').includes('unreachable'),
    10_000,
    'the record',
  );

  await cluster.member(second).crash();
  const [lost, back] = [/^\[CRITICAL\] The cluster has no quorum/, /^\[RESOLVED\] The cluster has no quorum/];
  await arrived(lost);
  await cluster.member(survivor).stop();
  for (const member of [1, 2, 3]) cluster.member(member).spawn();
  const returned = new RegExp(`^\\[RESOLVED\\] m${leader}: The member is unreachable`);
  await arrived(back);
  await arrived(returned);
  expect([evacuated, unreachable, lost, back, returned].map(count)).toEqual([1, 1, 1, 1, 1]);
}, 300_000);
