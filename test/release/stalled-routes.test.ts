/** Each route that can touch a stalled disk is sent 20 times. The rest of the server works meanwhile, and all is whole afterwards. */
import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { quickRepository } from '../fixtures/restic-repository.js';
import { bodyOf, collectionOf, DISK_ROUTES, isChange, needsBody, pathOf, type Scene } from '../fixtures/stalls/disk-routes.js';
import { FROM_IMAGE, SLOW_ROOT, StallServer } from '../fixtures/stalls/stall-server.js';
import { freezingDisk, silentShare, type StallingDisk } from '../fixtures/stalls/stalling-disks.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

const TIMES = 20;
const NEEDS_GUEST =
  /\/instances\/\{\}\/(exec|console|files|sftp|port-forward)$|^(PATCH \S+\/instances\/\{\}|GET \S+\/instances\/\{\}\/state)$/;
const NEEDS_DISK = /\/(nvram|nbd|bitmaps)/;
/** Commands, file access and the mount of a new disk wait inside the guest, as its own processes do. */
const WITHOUT_DEADLINE = /\/instances\/\{\}\/(exec|files) |^PATCH \S+\/instances\/\{\} /;

let disk: StallingDisk | undefined;
let server: StallServer;
let scratch: string;

afterEach(async () => {
  if (disk === undefined) return;
  disk.resume();
  // It also stops an instance whose start has waited for the disk.
  server.daemon.incus(['admin', 'shutdown', '--force']);
  await server.daemon.discard();
  await disk.dispose();
  disk = undefined;
  rmSync(scratch, { recursive: true });
});

/** Each change has an object of its own. Otherwise all but the first would only wait for a lock. */
function subjectOf(route: string): string {
  if (NEEDS_GUEST.test(route)) return 'running';
  return isChange(route) || NEEDS_DISK.test(route) ? `r${DISK_ROUTES.indexOf(route)}` : 'stopped';
}

async function createSubjects(devices: object): Promise<void> {
  await server.launch('running', { devices });
  expect(await server.exec('running', 'sh', '-c', 'mkdir -p /data && echo paid >/data/order')).toBe(0);
  const made = new Set(['/1.0/instances/running']);
  for (const route of DISK_ROUTES) {
    const [collection, name] = [collectionOf(route), subjectOf(route)];
    const path = `${collection}/${name}`;
    if (collection === undefined || made.has(path)) continue;
    made.add(path);
    const source = route.endsWith('/state') || name === 'stopped' ? FROM_IMAGE : { type: 'none' };
    const [type, content] = NEEDS_DISK.test(route) ? ['virtual-machine', 'block'] : ['container', 'filesystem'];
    await server.must(
      'POST',
      collection,
      collection === '/1.0/instances' ? { name, type, source, devices } : { name, content_type: content },
    );
    const parts = route.endsWith('/rebuild') || NEEDS_DISK.test(route) ? [] : [collection.endsWith('/buckets') ? 'keys' : 'snapshots'];
    if (name === 'stopped' || route.includes('/backups/')) parts.push('backups');
    for (const part of parts) await server.must('POST', `${path}/${part}`, { name: 'one', role: 'admin' });
  }
  await server.must('POST', '/1.0/profiles', { name: 'one' });
}

/** @returns The requests without an end, and the errors of the others */
function sendAll(
  scene: Pick<Scene, 'devices' | 'directory'>,
  image: string,
): { open: Set<string>; errors: Set<string>; sent: Promise<void> } {
  const [open, errors] = [new Set<string>(), new Set<string>()];
  const send = async (route: string, fresh: string): Promise<void> => {
    const subject = subjectOf(route);
    const body = needsBody(route) ? bodyOf(route)?.({ ...scene, subject, fresh }) : undefined;
    open.add(`${route} ${fresh}`);
    const outcome = server.send(route.split(' ')[0] ?? '', pathOf(route, subject, image), body);
    const { error } = await outcome.catch((failure: unknown) => ({ error: `Unexpected ${String(failure)}` }));
    if (error) errors.add(`${route}: ${error}`);
    open.delete(`${route} ${fresh}`);
  };
  const sendEach = async (): Promise<void> => {
    for (const [at, route] of DISK_ROUTES.entries()) {
      for (let time = 0; time < TIMES; time++) void send(route, `n${at}-${time}`);
      await server.must('GET', '/1.0');
    }
  };
  return { open, errors, sent: sendEach() };
}

test('each route that takes a body has one here, unless it is listed as touching no disk', () => {
  expect(DISK_ROUTES.length).toBeGreaterThan(100);
  expect(DISK_ROUTES.filter((route) => needsBody(route) && bodyOf(route) === undefined)).toEqual([]);
});

test.each(['pool', 'share'])(
  'with all routes waiting for a stalled %s, an instance elsewhere launches',
  async (kind) => {
    scratch = mkdtempSync('/tmp/incus-ts-stalled-');
    chmodSync(scratch, 0o711);
    disk = kind === 'pool' ? freezingDisk() : await silentShare();
    server = new StallServer(await TestDaemon.start({ name: 'stalled' }), disk);
    const { daemon } = server;
    mkdirSync(join(disk.path, 'films'));
    chmodSync(join(disk.path, 'films'), 0o777);
    const directory = join(scratch, 'link');
    symlinkSync(join(disk.path, 'films'), directory);
    const devices = kind === 'pool' ? SLOW_ROOT : { data: { type: 'disk', source: directory, path: '/data' } };
    daemon.ok(['config', 'set', 'core.storage_buckets_address=127.0.0.1:9000']);
    await createSubjects(devices);
    await quickRepository(join(scratch, 'repository'), 'secret');
    daemon.ok(['backup', 'repository', 'create', 'one', join(scratch, 'repository'), '--password-file', '-'], {
      client: 'ours',
      input: 'secret',
    });
    const image = /[0-9a-f]{64}/.exec(daemon.ok(['publish', 'stopped', '--compression', 'none']))?.[0] ?? '';

    disk.stall();
    // A change that begins in the first second has no deadline.
    await until(async () => (await server.findings()) !== '', 30_000, 'the stall to be noticed', SLOW_POLL_MS);
    const { open, errors, sent } = sendAll({ devices, directory }, image);
    await sent;
    await server.launch('elsewhere');
    expect(await server.exec('elsewhere', 'true')).toBe(0);
    await server.must('PATCH', '/1.0/profiles/default', { config: { 'environment.NOTE': 'changed' } });
    await server.must('POST', '/1.0/instances/elsewhere/snapshots', { name: 'one' });
    await server.must('POST', '/1.0/instances/elsewhere/backups', { name: 'one' });
    await server.must('GET', '/1.0/metrics');
    const name = kind === 'pool' ? 'slow' : disk.path;
    const finding = new RegExp(`"${name}" has not answered.*Instances on it: "`);
    await until(async () => finding.test(await server.findings()), 30_000, 'health to name the disk and its instances', SLOW_POLL_MS);
    const listed = await server.must<{ name: string; state: { x_problem?: string } }[]>('GET', '/1.0/instances?recursion=2');
    const problems = Object.fromEntries(listed.map((one) => [one.name, one.state.x_problem]));
    expect(problems).toMatchObject({ running: expect.stringContaining(name), elsewhere: undefined });
    const refused = await server.send('POST', '/1.0/storage-pools/slow/volumes/custom', { name: 'refused' });
    expect(refused.error).toMatch(/Storage pool "slow" (has not answered|is too slow)/);
    await server.remove('elsewhere');
    const overdue = (): string[] => [...open].filter((request) => !WITHOUT_DEADLINE.test(request));
    await until(() => overdue().length === 0, 20_000, 'the deadline').finally(() => expect(overdue()).toEqual([]));

    disk.resume();
    await until(() => open.size === 0, 60_000, 'the requests to end').finally(() => expect([...open]).toEqual([]));
    expect([...errors].filter((error) => error.includes('Unexpected'))).toEqual([]);
    expect(daemon.log).not.toContain('only a lane waits');
    await until(async () => (await server.findings()) === '', 30_000, 'health to find no stall', SLOW_POLL_MS);
    await server.must('POST', '/1.0/storage-pools/slow/volumes/custom', { name: 'refused' });
    expect(await server.exec('running', 'grep', '-q', 'paid', '/data/order')).toBe(0);
    const verify = () => daemon.incus(['admin', 'verify'], { client: 'ours' });
    await until(() => !verify().stdout.includes('interrupted'), 30_000, 'the recovery of refused changes', SLOW_POLL_MS);
    expect(verify()).toMatchObject({ status: 0 });
  },
  900_000,
);
