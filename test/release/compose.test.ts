/** A Compose file with three services, on real application containers from a local registry. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(240_000);

const PORT = 18_080;

let registry: OciRegistry;
let daemon: TestDaemon;

const ok = (...args: string[]): string => daemon.ok(args, { client: 'ours', env: registry.environment }).trim();

/** Each tier answers with its own words and those of the next, which it finds by its name. */
const answer = (words: string): string => `#!/bin/sh\nprintf '\\r\\n'\necho "${words}"\n`;
/** The plan says what a rollback would do to the data. */
const ONLY_NOTES = expect.stringMatching(/^(Note: .*\n)+$/);

function apply(tag: string, greeting: string, ...flags: string[]): CommandResult {
  const [directory, host] = [join(daemon.dir, 'shop'), new URL(registry.url).host];
  const check =
    'healthcheck: { test: [CMD, wget, -q, -O-, "http://127.0.0.1/cgi-bin/ask"], interval: 500ms, retries: 4, start_period: 2s }';
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, '.env'), `TAG=${tag}\n`);
  writeFileSync(
    join(directory, 'compose.yaml'),
    `services:
  web:
    image: ${host}/web
    command: -h /www
    ports: ["127.0.0.1:${PORT}:80"]
    depends_on: [app]
    restart: unless-stopped
  app:
    image: ${host}/app:\${TAG}
    environment: [${greeting && `GREETING=${greeting}`}]
    depends_on: { db: { condition: service_healthy } }
    ${check}
  db:
    image: ${host}/db
    volumes: ["data:/data"]
    ${check}
volumes:
  data:
`,
  );
  return daemon.incus(['apply', '--project', 'shop', '-f', directory, ...flags], { client: 'ours', env: registry.environment });
}

/** The first service says who asks, which must be an address of the stack's network and not 127.0.0.1. */
const page = (): Promise<string> =>
  fetch(`http://127.0.0.1:${PORT}/cgi-bin/ask`).then(
    async (reply) => (await reply.text()).trim().replace(/ for \S*\b10\.\d+\.\d+\.\d+\]?:/, ''),
    () => '',
  );
const shows = (text: string): Promise<unknown> => until(async () => (await page()) === text, 30_000, `the page to say "${text}"`);

beforeAll(async () => {
  registry = await OciRegistry.start();
  daemon = await TestDaemon.start({ name: 'compose', environment: registry.environment });
  const Cmd = ['httpd', '-f', '-h', '/www'];
  const asking = (words: string, next: string) => ({ 'www/cgi-bin/ask': answer(`${words} $(wget -q -O- http://${next}/cgi-bin/ask)`) });
  registry.publish('web', 'latest', {
    files: asking('web for $REMOTE_ADDR:', 'app'),
    config: { Entrypoint: ['httpd', '-f'], Cmd: ['-h', '/nowhere'] },
  });
  const guarded = ['sh', '-c', `[ "$GREETING" != fatal ] && exec ${Cmd.join(' ')}`];
  for (const tag of ['1', '2'])
    registry.publish('app', tag, {
      files: asking(`app${tag} $GREETING`, 'db'),
      config: { Cmd: guarded, Env: ['PATH=/bin', `GREETING=default${tag}`] },
    });
  registry.publish('app', 'broken', { config: { Cmd: ['sleep', '1000'] } });
  registry.publish('db', 'latest', { files: { 'www/cgi-bin/ask': answer('$(cat /data/rows)'), 'data/rows': 'seed' }, config: { Cmd } });
  const base = `{ kind: pool, name: default, driver: dir }
---
{ kind: network, name: composebr0, config: { ipv4.address: 10.132.0.1/24, ipv6.address: none } }
---
{ kind: project, name: shop }
---
kind: profile
name: default
project: shop
devices: { root: { type: disk, path: /, pool: default }, eth0: { type: nic, network: composebr0 } }`;
  daemon.ok(['apply', '-f', '-'], { client: 'ours', input: base });
});

afterAll(async () => {
  daemon.incus(['project', 'delete', 'shop', '--force'], { client: 'ours', input: 'yes\n' });
  await daemon.dispose();
  await registry.stop();
});

test('a tag that the registry lacks fails the plan', () => {
  expect(apply('typo', 'hello')).toMatchObject({ status: 1, stderr: expect.stringMatching(/Nothing was changed.*\n.*instance shop-app/) });
  expect(ok('list', '--project', 'shop', '-f', 'csv')).toBe('');
});

test('the services start in order, find each other, and the volume has the files of the image', async () => {
  expect(apply('1', 'hello')).toMatchObject({ status: 0, stderr: '' });
  await shows('web app1 hello seed');
  expect(apply('1', 'hello', '--dry-run')).toMatchObject({ status: 0, stdout: 'No changes, 5 unchanged\n' });
});

test('an export leaves out the stack, which its Compose file describes', () => {
  const exported = ok('apply', '--export', '--project', 'shop');
  expect(exported).toContain('kind: profile');
  expect(exported).not.toMatch(/kind: (instance|volume)/);
});

test('a new tag and a new variable update their service, and the data stays', async () => {
  ok('exec', '--project', 'shop', 'shop-db', '--', 'sh', '-c', 'echo order >/data/rows');
  expect(apply('2', 'hi')).toMatchObject({ status: 0, stderr: ONLY_NOTES });
  await shows('web app2 hi order');
  expect(apply('2', 'hi', '--dry-run').status).toBe(0);
});

test.each([
  ['an image that does not become healthy', 'broken', 'later'],
  ['a variable that ends the program', '2', 'fatal'],
])('%s is rolled back', async (_, tag, greeting) => {
  expect(apply(tag, greeting)).toMatchObject({ status: 1, stderr: expect.stringContaining('The stack is back') });
  await shows('web app2 hi order');
  expect(apply('2', 'hi', '--dry-run').status).toBe(0);
});

test('the earlier file brings back the earlier version', async () => {
  expect(apply('1', 'hello')).toMatchObject({ status: 0, stderr: ONLY_NOTES });
  await shows('web app1 hello order');
});

test('a removed variable has the value of the image again, and one that equals that outlasts the image', async () => {
  expect(apply('1', '').status).toBe(0);
  await shows('web app1 default1 order');
  expect(apply('2', 'default1').status).toBe(0);
  await shows('web app2 default1 order');
});

test("the data in an image's VOLUME outlasts an update, although the file names no volume for it", () => {
  for (const tag of ['state1', 'state2'])
    registry.publish('app', tag, {
      files: { 'www/cgi-bin/ask': answer('') },
      config: { Cmd: ['httpd', '-f', '-h', '/www'], Volumes: { '/state': {} } },
    });
  expect(apply('state1', 'hi').status).toBe(0);
  ok('exec', '--project', 'shop', 'shop-app', '--', 'sh', '-c', 'echo kept >/state/file');
  expect(apply('state2', 'hi').status).toBe(0);
  expect(ok('exec', '--project', 'shop', 'shop-app', '--', 'cat', '/state/file')).toBe('kept');
});

test('a job that nothing waits for may end during an update', () => {
  const directory = join(daemon.dir, 'jobs');
  mkdirSync(directory);
  for (const word of ['first', 'second']) {
    writeFileSync(join(directory, 'compose.yaml'), `services: { job: { image: ${new URL(registry.url).host}/db, command: echo ${word} } }`);
    ok('apply', '--project', 'shop', '-f', directory);
  }
  expect(ok('stack', 'logs', 'jobs', '--project', 'shop')).toMatch(/^job \| first\n(.*\n)*job \| second/);
  expect(ok('apply', '--project', 'shop', '-f', directory, '--dry-run')).toMatch(/^No changes/);
  expect(ok('stack', 'show', 'jobs', '--project', 'shop')).toContain('status: Completed');
  ok('stack', 'down', 'jobs', '--project', 'shop');
});

test('limits, subpaths and static IPv6 addresses take effect', async () => {
  const directory = join(daemon.dir, 'limits');
  mkdirSync(directory);
  const image = `${new URL(registry.url).host}/db`;
  writeFileSync(
    join(directory, 'compose.yaml'),
    `services:
  whole: { image: ${image}, volumes: ["data:/www"], network_mode: none }
  part:
    image: ${image}
    depends_on: [whole]
    cpus: 0.5
    pids_limit: 12
    volumes: [{ type: volume, source: data, target: /part, volume: { subpath: cgi-bin } }]
    networks: { default: { ipv6_address: "fd42:132::42" } }
volumes: { data: }
networks: { default: { enable_ipv6: true, ipam: { config: [{ subnet: "fd42:132::/64" }] } } }`,
  );
  ok('apply', '--project', 'shop', '-f', directory);
  const inside = (line: string) => daemon.incus(['exec', '--project', 'shop', 'limits-part', '--', 'sh', '-c', line], { client: 'ours' });
  expect(inside('ls /part').stdout).toBe('ask\n');
  await until(() => inside('ip -6 addr').stdout.includes('fd42:132::42/'), 20_000, 'the static IPv6 address');
  const state = JSON.parse(ok('query', '/1.0/instances/limits-part/state?project=shop')) as { cpu: { allocated_time: number } };
  expect(state.cpu.allocated_time).toBe(500_000_000);
  expect(inside('for n in $(busybox seq 20); do sleep 1 & done').stderr).toContain("can't fork");
  ok('stack', 'down', 'limits', '--project', 'shop', '--volumes', '--yes');
});
