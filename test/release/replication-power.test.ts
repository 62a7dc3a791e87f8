/** Two servers and a witness that all go down. Each test begins where the last one ended. */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { ReplicatedPair, type Server } from '../fixtures/replicated-pair.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(600_000);

const WAIT_MS = 90_000;
const MEMBERS = ['m1', 'm2', 'w'] as const;
type Member = (typeof MEMBERS)[number];
let pair: ReplicatedPair;

const fileOn = (server: Server, name: string): string => pair.poolPath(server, 'dir', 'containers/web/rootfs/root', name);
const untilAllEnded = (): Promise<void> =>
  until(() => MEMBERS.every((name) => !pair.member(name).isRunning), WAIT_MS, 'the daemons to end');
const untilHealthSays = (text: string): Promise<void> =>
  until(() => pair.ok('query', '/1.0/x-health').includes(text), WAIT_MS, text, SLOW_POLL_MS);

async function launch(...names: Member[]): Promise<void> {
  for (const name of names) pair.member(name).spawn();
  // Daemons that start side by side take longer than one.
  await until(
    () => names.every((name) => existsSync(join(pair.member(name).dir, 'unix.socket'))),
    3 * WAIT_MS,
    'the sockets',
    SLOW_POLL_MS,
  );
  for (const name of names) await pair.member(name).becomeReady();
}

function expectCleanStop(server: Server): void {
  expect(pair.runsOn(server, 'web')).toBe(false);
  expect(existsSync(fileOn(server, 'clean'))).toBe(true);
  rmSync(fileOn(server, 'clean'));
}

beforeAll(async () => {
  pair = await ReplicatedPair.start({ INCUS_POWEROFF_COMMAND: 'touch "$INCUS_DIR/off"' });
  pair.createPool('dir', 'dir');
  await pair.enableHealing(11);
  pair.launchCounter('web', 'dir');
  // The guest takes longer to shut down than the lease lasts.
  pair.sh('web', `echo '::shutdown:/bin/sh -c "sleep 14; touch /root/clean"' >>/etc/inittab`);
  pair.ok('restart', '--force', 'web');
  pair.ok('config', 'set', 'web', 'replication.members=m1,m2', 'replication.interval=1h');
  await pair.untilCurrent('web');
});

afterAll(() => pair.dispose());

test('a member that is heard or unknown cannot be marked off', () => {
  expect(pair.refusal('cluster', 'mark-off', '--force', 'm2')).toContain('is not off');
  expect(pair.refusal('cluster', 'mark-off', '--force', 'm9')).toContain('not found');
});

test('cluster shutdown waits for a slow guest, updates its copy, evacuates nothing, and powers the hosts off', async () => {
  pair.ok('config', 'set', 'core.shutdown_action=evacuate');
  expect(pair.ok('cluster', 'shutdown', '--force', '--power-off').split('\n')).toEqual(MEMBERS.map((name) => `${name}: stopped`));
  await untilAllEnded();
  expectCleanStop('m1');
  expect(MEMBERS.filter((name) => !existsSync(join(pair.member(name).dir, 'off')))).toEqual([]);
  await launch(...MEMBERS);
  await pair.untilRunsOn('m1', 'web');
  pair.ok('config', 'unset', 'core.shutdown_action');
});

test('a slow guest stops cleanly when all hosts shut down at the same moment', async () => {
  await pair.enableHealing(11);
  for (const name of MEMBERS) process.kill(pair.member(name).pid, 'SIGPWR');
  await untilAllEnded();
  expectCleanStop('m1');
  await launch(...MEMBERS);
  await pair.untilRunsOn('m1', 'web');
});

test('after a power cut of the site, healing waits for the server with the newest data', async () => {
  await pair.enableHealing(11);
  pair.sh('web', 'echo 1 >/root/orders');
  await Promise.all([pair.member('w').crash(), pair.lose('m2', 'power loss'), pair.lose('m1', 'power loss')]);
  await launch('m2', 'w');
  await untilHealthSays('cluster.cold_start_wait');
  await until(() => MEMBERS.some((name) => pair.member(name).log.includes('has not returned')), WAIT_MS, 'healing to hold back');
  await pair.bringBack();
  await pair.untilRunsOn('m1', 'web');
  expect(readFileSync(fileOn('m1', 'orders'), 'utf8')).toBe('1\n');
});

test('the last server shuts down without a quorum; marked off, it loses its instance, and returns with its data', async () => {
  await pair.enableHealing(11);
  await pair.shutDown('w');
  await pair.shutDown('m2');
  await pair.lose('m1', 'shutdown');
  expectCleanStop('m1');
  const written = readFileSync(fileOn('m1', 'count'), 'utf8');
  await launch('m2', 'w');
  await untilHealthSays('incus cluster mark-off m1');
  pair.ok('cluster', 'mark-off', '--force', 'm1');
  await pair.untilRunsOn('m2', 'web');
  await pair.bringBack();
  await pair.untilCurrent('web');
  const saved = pair.poolPath(
    'm2',
    'dir',
    'containers-snapshots/web',
    pair.status('web').last_failover?.snapshot ?? '',
    'rootfs/root/count',
  );
  expect(readFileSync(saved, 'utf8')).toBe(written);
  expect([...pair.doubles]).toEqual([]);
});

test('a daemon that still waits for its quorum stops the guests when its host shuts down', async () => {
  pair.sh('web', 'rm -f /root/clean');
  await pair.shutDown('w');
  await pair.shutDown('m1');
  const daemon = pair.member('m2');
  await daemon.crash();
  daemon.spawn();
  await until(() => daemon.incus(['query', '/1.0']).stderr.includes('Waiting for a majority'), WAIT_MS, 'the daemon to wait', SLOW_POLL_MS);
  daemon.ok(['admin', 'shutdown'], { client: 'ours' });
  expectCleanStop('m2');
});
