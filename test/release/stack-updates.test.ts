/** Updates of stacks in real containers: fresh root disks, waits, and a restricted project. */
import { readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { execFileSync } from 'node:child_process';
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Stack } from '@incus/api/server/stack.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { OciRegistry } from '../fixtures/oci-registry.js';

jest.setTimeout(300_000);

let registry: OciRegistry;
let daemon: TestDaemon;
let project = 'default';
const stacks = new Set<string>();

const options = () => ({ client: 'ours', env: { ...registry.environment, INCUS_PROJECT: project } }) as const;
const ok = (line: string, ...more: string[]): string => daemon.ok([...line.split(' '), ...more], options()).trim();
const sh = (instance: string, script: string): string => ok(`exec ${instance} -- sh -c`, script);
const service = (keys: string): string => `{ image: 'localhost:${registry.port}/app:1', stop_signal: SIGKILL, ${keys} }`;
const web = (keys: string): string => `services: { web: ${service(keys)} }`;
const withValue = (value: number, keys = ''): string => web(`environment: { VALUE: ${value} }, ${keys}`);

function publish(version: string): void {
  registry.publish('app', '1', { files: { version }, config: { Cmd: ['httpd', '-f', '-h', '/etc'], Volumes: { '/data': {} } } });
}

/** @returns All that it has printed. */
function attempt(stack: string, text: string, ...flags: string[]): string {
  const file = join(daemon.dir, 'compose.yaml');
  writeFileSync(file, text);
  stacks.add(stack);
  const { stdout, stderr } = daemon.incus(['apply', '-f', file, '--stack', stack, ...flags], options());
  return stdout + stderr;
}

function apply(...args: Parameters<typeof attempt>): string {
  const said = attempt(...args);
  expect(said).not.toContain('Error');
  return said;
}

const mark = (instance = 'a-web'): string => sh(instance, 'echo root >/mark; echo volume >/data/mark');
const marks = (instance = 'a-web'): string => sh(instance, 'echo $(cat /mark /data/mark /version)');

beforeAll(async () => {
  registry = await OciRegistry.start();
  daemon = await TestDaemon.start({ name: 'stack-updates', environment: registry.environment });
  publish('one');
  ok('storage create pool dir');
  ok('profile device add default root disk path=/ pool=pool');
});

afterEach(() => {
  for (const stack of stacks) daemon.incus(['stack', 'down', stack, '--volumes', '--yes'], options());
  stacks.clear();
});

afterAll(async () => {
  await daemon.dispose();
  await registry.stop();
});

test('a changed service gets a fresh root disk of the same version, also after its image has expired and its tag has moved', () => {
  apply('a', withValue(1));
  mark();
  expect(apply('a', withValue(2))).toContain('The old one stays in the rollback point');
  expect(marks()).toBe('volume one');
  ok('stack rollback a --yes');
  expect(marks()).toBe('root volume one');
  ok(`image delete ${ok('config get a-web volatile.base_image')}`);
  publish('two');
  apply('a', withValue(3));
  expect(marks()).toBe('volume one');
  expect(apply('a', withValue(3))).toMatch(/^No changes.*\n$/);
  ok('stack update a');
  expect(marks()).toBe('volume two');
});

test('a service of an earlier release keeps its root disk until its owner asks for a fresh one', () => {
  apply('a', withValue(1));
  ok('config unset a-web user.compose.recreate');
  mark();
  expect(apply('a', withValue(1))).toMatch(/^No changes/);
  expect(apply('a', withValue(2))).toContain('It keeps its root disk');
  expect(marks()).toMatch(/^root volume/);
  apply('a', withValue(2), '--force-recreate');
  expect(marks()).toMatch(/^volume/);
});

test('a trivial health check hides no command that exits, and a slow one gets its time', () => {
  const checked = (script: string, check: string): string =>
    web(`command: [sh, -c, '${script}'], healthcheck: { test: '${check}', interval: 1s, retries: 1 }`);
  apply('a', checked('sleep 999', 'true'));
  for (const status of [0, 1]) expect(attempt('a', checked(`sleep 1; exit ${status}`, 'true'))).toContain('The stack is back');
  const slow = checked('sleep 5; touch /ready; sleep 999', 'test -e /ready');
  expect(attempt('a', slow, '--no-rollback', '--wait-timeout=1')).toMatch(/not healthy after 1 s.*was not rolled back/s);
  expect(ok('config get a-web oci.command')).toContain('/ready');
  ok('stack rollback a --yes');
  expect(apply('a', slow, '--wait-timeout=60')).toContain('Updated instance a-web');
});

test('a first apply fails with the output of a service that crashes, and waits for one that needs a second start', () => {
  const running = (script: string, restart: string): string => service(`restart: ${restart}, command: [sh, -c, '${script}']`);
  const crashing = `services: { web: ${running('sleep 1; echo no password; exit 1', 'always')} }`;
  expect(attempt('a', crashing)).toMatch(/Error: Instance a-web .*no password.*All changes were made/s);
  const late = running('test -e /tried && exec sleep 999; touch /tried; exit 1', 'always');
  apply('b', `services: { web: ${late}, job: ${running('true', "'no'")} }`);
});

describe('an image that sets HOME', () => {
  const release = (version: string): void =>
    void registry.publish('home', version, { files: { version }, config: { Env: ['PATH=/bin', 'HOME=/data'], Cmd: ['sleep', '999'] } });
  const file = (version: string): string => web("volumes: ['/data']").replace('app:1', `home:${version}`);
  beforeAll(() => ['1', '2', '3'].forEach(release));

  /** Makes the service as release 0.5.0 has left it. */
  function replaceHome(home: string): void {
    const path = join(daemon.dir, 'containers/a-web/config.json');
    const { mtime } = statSync(path);
    const config = readFileSync(path, 'utf8').replace('HOME=/data', `HOME=${home}`);
    writeFileSync(path, config.replace('x-own-home', 'x-unknown'));
    utimesSync(path, mtime, mtime);
    const record = ok('config get a-web volatile.oci.image_config').replace('HOME":"/data', `HOME":"${home}`);
    ok(`config set a-web environment.HOME=${home}`, `volatile.oci.image_config=${record}`);
  }

  test('keeps it', () => {
    apply('a', file('1'));
    expect(sh('a-web', 'echo $HOME')).toBe('/data');
  });

  test.each(['/root', '/'])('keeps the files that it has written to %s instead', (home) => {
    apply('a', file('1'));
    replaceHome(home);
    sh('a-web', 'mkdir -p ~/.app; echo kept >~/.app/settings; chown 1000 ~/.app/settings; echo also >~/file');
    for (const version of ['2', '3']) {
      apply('a', file(version));
      expect(sh('a-web', 'cd; echo $HOME $(cat /version) $(cat .app/settings file) $(stat -c %u .app/settings)')).toBe(
        `${home} ${version} kept also 1000`,
      );
    }
  });
});

test('a job that had succeeded is completed again after a rollback', () => {
  const file = (jobStatus: number, webCommand: string): string => `
services:
  job: ${service(`command: [sh, -c, 'exit ${jobStatus}', '${webCommand}']`)}
  web: ${service(`restart: always, command: [sh, -c, '${webCommand}'], depends_on: { job: { condition: service_completed_successfully } }`)}`;
  const statuses = (): string[] => {
    const { status, services } = JSON.parse(ok('query /1.0/x-stacks/a')) as Stack;
    return [status, ...services.map((one) => `${one.name} ${one.status}`).sort()];
  };
  apply('a', file(0, 'sleep 1000'));
  for (const broken of [file(3, 'sleep 1000'), file(0, 'exit 1')]) {
    expect(attempt('a', broken)).toContain('Error');
    expect(statuses()).toEqual(['Running', 'job Completed', 'web Running']);
  }
});

test('a renamed service takes over its port, an existing volume, and the address of the member', () => {
  const file = (name: string, last: number): string => `
services: { ${name}: ${service(`ports: ['127.0.0.1:18090:80'], volumes: ['kept:/data'], networks: { default: { ipv4_address: 10.85.0.${last} } }`)} }
volumes: { kept: { name: fixed } }
networks: { default: { ipam: { config: [{ subnet: 10.85.0.0/24 }] } } }`;
  ok('storage volume create pool fixed');
  expect(apply('a', file('web', 9))).toContain('It exists already, and is used as it is');
  mark();
  expect(attempt('a', file('www', 254))).toMatch(/Nothing was changed.*with --prune/s);
  apply('a', file('www', 254), '--prune', '--yes');
  expect(marks('a-www')).toMatch(/^volume/);
  for (const address of ['10.85.0.254', '127.0.0.1:18090'])
    expect(execFileSync('busybox', ['wget', '-Y', 'off', '-qO-', `http://${address}/hostname`], { timeout: 10_000 }).toString()).toBe(
      'a-www\n',
    );
  ok('stack down a --volumes --yes');
  ok('storage volume delete pool fixed');
});

describe('a restricted project with limits', () => {
  beforeAll(() => {
    ok('network create br0 ipv4.address=10.86.0.1/24');
    ok('storage create sized btrfs size=2GiB');
    const limits = '-c limits.disk=10GiB -c limits.memory=4GiB';
    ok(`project create tenant -c restricted=true -c restricted.images.servers=localhost:${registry.port} ${limits}`);
    project = 'tenant';
    ok('profile device add default root disk path=/ pool=sized');
    ok('profile device add default eth0 nic network=br0');
  });

  afterAll(() => {
    project = 'default';
    daemon.ok(['query', '-X', 'DELETE', '/1.0/projects/tenant?force=1']);
    ok('storage delete sized');
  });

  test('gets the subvolumes of an export as directories, which its quota counts', () => {
    const [volumes, file] = [join(daemon.dir, 'storage-pools/sized/custom'), join(daemon.dir, 'nested.tar')];
    daemon.ok('storage volume create sized nested size=8MiB'.split(' '));
    const script = 'btrfs subvolume create outer && btrfs subvolume create outer/inner && echo kept >outer/inner/file';
    execFileSync('sh', ['-c', script], { cwd: join(volumes, 'default_nested') });
    daemon.ok(['storage', 'volume', 'export', 'sized', 'nested', file, '--optimized-storage']);
    daemon.ok('storage volume delete sized nested'.split(' '));
    ok(`storage volume import sized ${file} nested`);
    expect(readFileSync(join(volumes, 'tenant_nested/outer/inner/file'), 'utf8')).toBe('kept\n');
    expect(execFileSync('btrfs', ['subvolume', 'list', volumes], { encoding: 'utf8' })).not.toContain('outer');
    ok('storage volume delete sized nested');
  });

  test('runs one file twice, and each service finds its own neighbour', () => {
    const keys = "stop_grace_period: 1m, volumes: ['/etc/localtime:/etc/localtime:ro']";
    const file = `services: { web: ${service(keys)}, db: ${service('container_name: store.internal')} }`;
    expect(apply('a', file)).toContain('it gets limits.memory=1024MiB');
    apply('b', file);
    const neighbours = 'echo $(wget -qO- db/hostname) $(wget -qO- store.internal/hostname)';
    expect([sh('web', neighbours), sh('b-web', neighbours)]).toEqual(['db db', 'b-db b-db']);
    ok('stack down a --volumes --yes');
    expect(apply('b', file, '--exact')).toMatch(/^No changes/);
  });

  test('recreates no service whose migration has failed', () => {
    const file = (status: number): string => `
services:
  job: ${service(`command: [sh, -c, 'exit ${status}']`)}
  web: ${service(`environment: [V=${status}], depends_on: { job: { condition: service_completed_successfully } }`)}`;
    apply('a', file(0));
    expect(attempt('a', file(3), '--yes')).toContain('has ended with status 3');
    expect(ok('config get web environment.V')).toBe('0');
  });

  test('has no rollback point, so the loss of a root disk needs consent, and a failure brings it back', () => {
    apply('a', withValue(1));
    mark('web');
    expect(attempt('a', withValue(2))).toContain('confirm that with --yes');
    expect(attempt('a', withValue(2, "command: ['false']"), '--yes')).toContain('Its former configuration is back');
    expect(marks('web')).toMatch(/^root volume/);
    apply('a', withValue(2), '--yes');
    expect(marks('web')).toMatch(/^volume/);
  });
});
