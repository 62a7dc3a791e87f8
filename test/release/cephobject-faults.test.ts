/** Buckets in a real gateway, while the daemon is killed or Ceph is silent. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { StorageBucketFull } from '@incus/api/storage/storage-bucket.js';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';
import { hasGateway, TestGateway } from '../harness/ceph-gateway.js';

jest.setTimeout(600_000);

let gateway: TestGateway;
let daemon: TestDaemon;
let folder: string;

const ROUTE = '/1.0/storage-pools/s3/buckets/photos';
const incus = (...args: string[]): CommandResult => daemon.incus(args, { client: 'ours' });
const ok = (...args: string[]): string => daemon.ok(args, { client: 'ours' });

/** Stands in for `radosgw-admin`. After as many changes as the file `left` says, it kills the daemon. */
const wrapper = (real: string): string => `#!/bin/sh
cd "$(dirname "$0")"
case "$*" in *--secret=*) [ -e silent ] && echo "(110) Connection timed out" >&2 && exit 110 ;; esac
# A command from before the count does not count, although it may end later.
[ -e left ] || exec ${real} "$@"
${real} "$@" || exit
case "$1 $2" in 'metadata get' | 'bucket list') exit 0 ;; esac
[ -e left ] || exit 0
left=$(($(cat left) - 1))
if [ "$left" -gt 0 ]; then echo "$left" >left; else rm left; kill -KILL "$(cat pid)"; fi
`;

/** Whether the gateway has exactly the quota and the keys that the API shows. */
async function agrees(): Promise<boolean> {
  const shown = incus('query', `${ROUTE}?recursion=1`);
  if (shown.status !== 0) return (await gateway.names('user')).length + (await gateway.names('bucket')).length === 0;
  const { keys, config } = JSON.parse(shown.stdout) as StorageBucketFull;
  const user = await gateway.user('photos');
  const roleOf = (id: string): string => (user.subusers.find((one) => one.id === id)?.permissions === 'read' ? 'read-only' : 'admin');
  const actual = user.keys.flatMap((key) =>
    key.user === 'photos' ? [] : [`${key.user} ${key.access_key} ${key.secret_key} ${roleOf(key.user)}`],
  );
  const wanted = keys.map((key) => `photos:${key.name} ${key['access-key']} ${key['secret-key']} ${key.role}`);
  return actual.sort().join() === wanted.sort().join() && String(user.bucket_quota.max_size) === config['size'];
}

/** Kills the daemon after the first change of the gateway, then after the second, and so on until the command succeeds. @returns The kills. */
async function withKills(args: (step: number) => readonly string[], isRecoveredByStart = true): Promise<number> {
  for (let step = 1; ; step++) {
    writeFileSync(join(folder, 'pid'), String(daemon.pid));
    writeFileSync(join(folder, 'left'), String(step));
    const { status, stderr } = incus(...args(step));
    if (existsSync(join(folder, 'left'))) {
      rmSync(join(folder, 'left'));
      expect([status, stderr, await agrees()]).toEqual([0, '', true]);
      return step - 1;
    }
    await daemon.crash();
    await daemon.launch();
    if (isRecoveredByStart) await until(agrees, 10_000, `the gateway to agree after the kill at step ${step}`, 500);
  }
}

describeIf(hasGateway(), 'needs radosgw')('cephobject under faults', () => {
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'incus-ts-cephobject-'));
    const real = execFileSync('sh', ['-c', 'command -v radosgw-admin'], { encoding: 'utf8' }).trim();
    writeFileSync(join(folder, 'radosgw-admin'), wrapper(real), { mode: 0o755 });
    gateway = await TestGateway.start();
    const environment = { ...gateway.ceph.environment, PATH: `${folder}:${process.env['PATH']}` };
    daemon = await TestDaemon.start({ name: 'cephobject', environment });
    ok('storage', 'create', 's3', 'cephobject', ...gateway.poolKeys);
  });

  afterAll(async () => {
    await daemon?.discard();
    await gateway?.ceph.stop();
    rmSync(folder, { recursive: true });
  });

  test('after a kill at any step, the gateway agrees with the database and a retry works', async () => {
    const bucket = (...args: string[]): Promise<number> => withKills(() => ['storage', 'bucket', ...args]);
    const changed = (step: number): string => JSON.stringify({ role: 'read-only', 'access-key': `key${step}`, 'secret-key': 'secret' });
    expect(await bucket('create', 's3', 'photos', 'size=1048576')).toBe(4);
    expect(await bucket('set', 's3', 'photos', 'size=2097152')).toBe(1);
    expect(await withKills((step) => ['query', '-X', 'PUT', '-d', changed(step), `${ROUTE}/keys/admin`])).toBe(3);
    expect(await bucket('key', 'delete', 's3', 'photos', 'admin')).toBe(1);
    expect(await bucket('key', 'create', 's3', 'photos', 'again')).toBe(1);
    expect(await withKills(() => ['storage', 'bucket', 'delete', 's3', 'photos'], false)).toBe(1);
  });

  test('an error does not show the secret key', async () => {
    ok('storage', 'bucket', 'create', 's3', 'photos', 'size=1048576');
    writeFileSync(join(folder, 'silent'), '');
    const { stderr } = incus('storage', 'bucket', 'key', 'create', 's3', 'photos', 'new', '--secret-key=hush-hush');
    rmSync(join(folder, 'silent'));
    expect(stderr).toContain('did not answer');
    expect(stderr + daemon.log + daemon.output).not.toContain('hush-hush');
  });

  test('a silent Ceph delays neither the start, lists nor other pools, and a key is not reported as deleted', async () => {
    gateway.ceph.signal('SIGSTOP', 'osd.0');
    try {
      let status: number | undefined;
      const deletion = daemon
        .incusInBackground(['storage', 'bucket', 'key', 'delete', 's3', 'photos', 'admin'])
        .then((one) => (status = one));
      ok('storage', 'create', 'local', 'dir');
      ok('storage', 'bucket', 'create', 'local', 'other');
      expect(ok('storage', 'bucket', 'list', 's3') + ok('storage', 'list')).toContain('photos');
      await new Promise(setImmediate);
      expect(status).toBeUndefined();
      expect(await deletion).toBe(1);
      await daemon.stop();
      await daemon.launch();
      expect(ok('storage', 'bucket', 'key', 'list', 's3', 'photos')).toContain('admin');
    } finally {
      gateway.ceph.signal('SIGCONT', 'osd.0');
    }
    await until(() => incus('storage', 'bucket', 'delete', 's3', 'photos').status === 0, 30_000, 'Ceph to answer again', 500);
    expect(await agrees()).toBe(true);
  });
});
