import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { busyboxImage } from '../fixtures/images/images.js';

/** docs/protection/all-servers-lost.md for a standalone server. test/release/all-servers-lost.test.ts has a cluster, volumes and the failures. */

const outside = mkdtempSync('/tmp/incus-ts-offsite-');
writeFileSync(join(outside, 'password'), 'secret');
let server: TestDaemon;
const options = { client: 'ours', env: { INCUS_CONF: join(outside, 'client') } } as const;
const incus = (line: string): CommandResult => server.incus(line.split(' '), options);
const ok = (line: string, ...words: string[]): string => server.ok([...line.split(' '), ...words], options);
const OPEN_REPOSITORY = `backup repository create offsite ${outside}/repository --password-file ${outside}/password`;

afterAll(async () => {
  incus('stop --all --force');
  await server.discard();
  rmSync(outside, { recursive: true });
});

test('a new server takes the place of a lost one, from its repository and password', async () => {
  server = await TestDaemon.start({ name: 'lost' });
  ok(`config set core.https_address=127.0.0.1:${await freeClusterPort()} user.site=north`);
  ok('remote add home', ok('config trust add laptop --quiet').trim());
  ok('storage create default dir');
  ok('profile device add default root disk path=/ pool=default');
  ok(`image import ${(await busyboxImage(join(outside, 'image'))).metadataPath} --alias tiny`);
  ok('launch tiny web');
  ok('exec web -- sh -c', 'echo root >/root/note');
  ok('create --empty forgotten');
  ok(OPEN_REPOSITORY);
  ok('backup create offsite web');
  ok('config set web user.set=later');
  ok('backup create offsite --server');
  const before = new Date().toISOString();
  ok('exec web -- sh -c', 'echo ransom >/root/note');
  for (const what of ['web', '--server']) ok(`backup create offsite ${what}`);
  const writer = ok('backup repository get offsite volatile.writer');
  ok('stop web --force');
  await server.discard();

  server = await TestDaemon.start({ name: 'new' });
  ok(OPEN_REPOSITORY);
  ok(`backup recover server offsite --at ${before}`);
  await server.stop();
  await server.launch();
  expect(ok('list -f csv')).toBe('');
  expect(incus('backup create offsite --server').stderr).toContain('incus backup recover data');
  expect(incus('backup recover data')).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(
      /Images.*\n {2}default\/\w+ tiny\n.*pruning is off.*\n.*no backup.*\n {2}instance default\/forgotten\nError: Not everything is back.*\n$/,
    ),
  });

  // This client has pinned the certificate of the lost server.
  expect(ok('list home: -f csv -c ns,config:user.set')).toBe('web,RUNNING,later\n');
  expect(ok('exec web -- cat /root/note')).toBe('root\n');
  expect(ok('config get user.site')).toBe('north\n');
  expect(ok('backup repository get offsite volatile.writer')).toBe(writer);
  expect(ok('backup repository get offsite prune.schedule')).toBe('@never\n');
  expect(ok('image list -f csv')).toBe('');
  expect(incus('backup recover data').stderr).toContain('No recovery is in progress');
}, 180_000);
