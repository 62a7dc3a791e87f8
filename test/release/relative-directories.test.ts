/** `./data` of a Compose file, from the server itself and from a remote client, on real containers. */
import { chownSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { OciRegistry } from '../fixtures/oci-registry.js';

jest.setTimeout(300_000);

let registry: OciRegistry;
let daemon: TestDaemon;

const run = (line: string): CommandResult => daemon.incus(line.split(' '), { client: 'ours' });
const ok = (line: string): string => daemon.ok(line.split(' '), { client: 'ours' }).trim();
const sh = (instance: string, script: string): string => daemon.ok(['exec', instance, '--', 'sh', '-ec', script]).trim();

/** @returns Its directory */
function project(name: string, mounts: readonly string[], files: Readonly<Record<string, string>> = {}): string {
  const directory = join(daemon.dir, name);
  const app = { image: `${new URL(registry.url).host}/app`, network_mode: 'none', volumes: mounts };
  for (const [path, text] of Object.entries({ ...files, 'compose.yaml': JSON.stringify({ services: { app } }) })) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), text);
  }
  return directory;
}

/** A copy fails at a name that is not UTF-8. @returns What removes it */
function breakCopyOf(directory: string): () => void {
  const path = Buffer.concat([Buffer.from(`${directory}/`), Buffer.from([0xff])]);
  writeFileSync(path, '');
  return () => rmSync(path);
}

beforeAll(async () => {
  registry = await OciRegistry.start();
  registry.publish('app', 'latest');
  daemon = await TestDaemon.start({ name: 'relative', environment: registry.environment });
  ok('storage create pool dir');
  ok('profile device add default root disk path=/ pool=pool');
  ok(`config set core.https_address 127.0.0.1:${await freeClusterPort()}`);
  ok(`remote add far ${ok('config trust add far --quiet')}`);
});

afterAll(async () => {
  await daemon.dispose();
  await registry.stop();
});

test('a remote client fills volumes once, and a failed copy does not count', () => {
  const mounts = ['./data:/data', './data/new:/new', './app.conf:/app.conf', './cache:/cache'];
  const directory = project('blog', mounts, { 'data/db/rows': 'seed', 'app.conf': 'conf' });
  mkdirSync(join(directory, 'data/private'), { mode: 0o700 });
  chownSync(join(directory, 'data/private'), 70, 71);
  symlinkSync('db/rows', join(directory, 'data/link'));
  const mend = breakCopyOf(join(directory, 'data/db'));
  expect(run(`apply far: -f ${directory}`).stderr).toMatch(/Failed to copy/);
  expect(run(`apply far: -f ${project('other/blog', mounts)}`).stderr).toMatch(/the copy of .\/data is not complete/);
  mend();
  ok(`apply far: -f ${directory}`);
  expect(sh('blog-app', 'busybox stat -c %u:%g:%a /data/private /cache /new')).toBe('70:71:700\n0:0:755\n0:0:755');
  expect(sh('blog-app', 'echo 1 >/new/a; echo 2 >>/app.conf; cat /data/link /data/new/a /app.conf')).toBe('seed1\nconf2');
  writeFileSync(join(directory, 'data/db/rows'), 'edit');
  expect(run(`apply -f ${directory} --dry-run`)).toMatchObject({ status: 1, stderr: expect.stringMatching(/data has changed since/) });
  ok('stack down blog');
  ok('stack up blog --yes');
  expect(sh('blog-app', 'cat /data/link /app.conf')).toBe('seedconf2');
});

test('a remote client sends an edited read-only directory, unless the volume has other changes', () => {
  const directory = project('site', ['./conf:/conf:ro'], { 'conf/app.ini': 'open', 'conf/old/file': '', 'conf/swap': '' });
  const at = (path: string): string => join(directory, 'conf', path);
  symlinkSync('app.ini', at('link'));
  ok(`apply far: -f ${directory}`);
  for (const path of ['old', 'swap']) rmSync(at(path), { recursive: true });
  project('site', ['./conf:/conf:ro'], { 'conf/app.ini': 'shut', 'conf/swap/new': '!' });
  expect(run(`apply far: -f ${directory} --dry-run`).status).toBe(2);
  ok(`apply far: -f ${directory}`);
  expect(sh('site-app', 'cd /conf; echo *; cat link swap/new')).toBe('app.ini link swap\nshut!');
  expect(ok(`apply far: -f ${directory} --dry-run`)).toMatch(/^No changes/);
  ok(`storage volume file push ${at('app.ini')} pool site_path-conf/pushed`);
  writeFileSync(at('app.ini'), 'ajar');
  expect(run(`apply far: -f ${directory}`).stderr).toContain('the volume has changes');
  expect(sh('site-app', 'cat /conf/pushed')).toBe('shut');
});

test('a local bind stays one with its choice, until it is converted', () => {
  const directory = project('shop', ['./data:/data'], { 'data/rows': 'seed' });
  const option = (name: string): string => ok(`config device get shop-app disk-data ${name}`);
  ok(`apply -f ${directory}`);
  // As release 0.3.0 has left it.
  ok('config device unset shop-app disk-data source.backup');
  const before = sh('shop-app', 'grep /data /proc/1/mountinfo') + ok('list shop-app -f csv -c p');
  ok(`apply -f ${directory}`);
  expect(option('source.backup')).toBe('true');
  expect(sh('shop-app', 'grep /data /proc/1/mountinfo') + ok('list shop-app -f csv -c p')).toBe(before);
  ok('config device set shop-app disk-data source.backup=false');
  ok('stack down shop');
  const other = project('other/shop', ['./data:/data']);
  expect(run(`apply far: -f ${other}`).stderr).toContain(`was applied from ${directory}`);
  ok(`apply far: -f ${other} --stack shop`);
  expect([option('source'), option('source.backup')]).toEqual([join(directory, 'data'), 'false']);

  const mend = breakCopyOf(join(directory, 'data'));
  expect(run('stack convert shop ./data --yes').stderr).toMatch(/Failed to copy/);
  sh('shop-app', 'echo 1 >>/data/rows');
  mend();
  symlinkSync(join(directory, 'data'), join(directory, 'link'));
  ok(`apply -f ${project('writer', [`${directory}/link:/data`])}`);
  expect(run('stack convert shop ./data --yes').stderr).toContain('"writer-app" of project "default" can write');
  ok('stack down writer');
  ok('stack convert shop ./data --yes');
  expect(sh('shop-app', 'echo 2 >>/data/rows; cat /data/rows')).toBe('seed1\n2');
  expect(readFileSync(join(directory, 'data/rows'), 'utf8')).toBe('seed1\n');
  expect(ok(`apply -f ${directory} --stack shop --dry-run`)).toMatch(/^No changes/);
  ok('stack rollback shop --yes');
  ok(`apply -f ${directory} --stack shop`);
  expect(option('source')).toBe(join(directory, 'data'));
});
