/** The effect of each key of a Compose file, in running containers from a local registry. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(180_000);

const [PORT, HOST_PORT] = [18_181, 18_182];

let registry: OciRegistry;
let daemon: TestDaemon;

const run = (...args: string[]): CommandResult => daemon.incus(args, { client: 'ours', env: registry.environment, timeoutMs: 150_000 });
const ok = (...args: string[]): string => daemon.ok(args, { client: 'ours' }).trim();
const inside = (instance: string, line: string): string => run('exec', instance, '--', 'sh', '-c', line).stdout.trim();
const pathOf = (name: string): string => join(daemon.dir, 'files', name);
const textOf = (name: string): string => (existsSync(pathOf(name)) ? readFileSync(pathOf(name), 'utf8').trim() : '');

/** @param files By their names in the stack's directory. */
function apply(stack: string, files: Record<string, string>, ...flags: string[]): CommandResult {
  mkdirSync(pathOf(stack), { recursive: true });
  const all = { '.env': `BOX=${new URL(registry.url).host}/box\nTOKEN=from-variable\n`, ...files };
  for (const [name, text] of Object.entries(all)) writeFileSync(pathOf(`${stack}/${name}`), text);
  return run('apply', '-f', pathOf(stack), ...flags);
}

function up(stack: string, files: Record<string, string>, ...flags: string[]): void {
  const { status, stderr } = apply(stack, files, ...flags);
  if (status !== 0) throw new Error(stderr);
}

const page = (port: number | string): Promise<string> =>
  fetch(`http://127.0.0.1:${port}/`).then(
    async (reply) => (await reply.text()).trim(),
    () => '',
  );

const publish = (version: string): unknown =>
  registry.publish('box', 'latest', {
    files: {
      version,
      'seed/file': 'of the image',
      'www/index.html': '',
      'bin/serve': '#!/bin/sh\nmkdir -p /www; echo $1 >/www/index.html; exec httpd -f -h /www -p ${2:-80}\n',
    },
    config: { Env: ['PATH=/bin', 'EMPTY=of the image'] },
  });

beforeAll(async () => {
  registry = await OciRegistry.start();
  daemon = await TestDaemon.start({ name: 'compose-keys', environment: registry.environment });
  publish('1');
  const base = `{ kind: pool, name: default, driver: dir }
---
{ kind: network, name: composebr1, config: { ipv4.address: 10.133.0.1/24, ipv6.address: none } }
---
kind: profile
name: default
devices: { root: { type: disk, path: /, pool: default }, lan: { type: nic, name: eth0, network: composebr1 } }`;
  daemon.ok(['apply', '-f', '-'], { client: 'ours', input: base });
});

afterAll(async () => {
  const names = run('list', '-f', 'csv', '-c', 'n').stdout.split('\n').filter(Boolean);
  run('delete', '--force', ...names);
  await daemon.dispose();
  await registry.stop();
});

describe('the keys for the command and its files', () => {
  const files = {
    'base.yaml': 'services:\n  base: { image: $BOX, network_mode: none, environment: { FROM: base } }',
    'extra.yaml': 'services:\n  tool: { image: $BOX, network_mode: none, profiles: [tools], volumes_from: ["app:ro"], privileged: true }',
    'compose.override.yaml': 'services:\n  app: { environment: { OVER: override } }',
    'app.env': 'FILE=env-file',
    'key.txt': 'from-file',
    'compose.yaml': `include: [extra.yaml]
services:
  init:
    extends: { file: base.yaml, service: base }
    entrypoint: [sh, -c]
    command: ["echo ran >>/out/runs; busybox chmod 777 /out"]
    volumes: ["./out:/out"]
  app:
    extends: { file: base.yaml, service: base }
    depends_on: { init: { condition: service_completed_successfully } }
    command:
      - sh
      - -c
      - |
        trap 'echo USR1 >/out/signal; exit' USR1
        { cat /out/runs /proc/self/status /proc/self/oom_score_adj; id; pwd; echo "[$$FROM $$OVER $$FILE <$\${EMPTY-unset}> $$LINES]"; ulimit -n; } >/tmp/facts
        cat /tmp/facts >/out/facts
        while :; do sleep 0.1; done
    user: web
    group_add: [root, 4242]
    working_dir: /seed
    env_file: app.env
    environment: { EMPTY: "", LINES: "one\\ntwo" }
    labels: { team: shop }
    cap_drop: [ALL]
    cap_add: [NET_ADMIN, CHOWN]
    security_opt: ["no-new-privileges:true"]
    read_only: true
    cpuset: "0"
    oom_score_adj: 300
    mem_limit: 64m
    shm_size: 8m
    ulimits: { nofile: 777 }
    sysctls: { net.ipv4.ip_default_ttl: 33 }
    stop_signal: SIGUSR1
    stop_grace_period: 20s
    platform: linux/${process.arch === 'x64' ? 'amd64' : process.arch}
    dns: 127.0.0.1
    devices: ["/dev/zero:/dev/nothing"]
    tmpfs: ["/tmp:size=4m,noexec"]
    volumes:
      - ./out:/out
      - /seed
      - bound:/bound:ro
      - { type: volume, source: data, target: /www, volume: { nocopy: true } }
      - { type: tmpfs, target: /scratch, tmpfs: { mode: 0750 } }
    secrets: [key, { source: token, target: named, uid: "1000", mode: 0400 }]
    configs: [{ source: settings, target: /etc/app.conf }]
secrets: { key: { file: key.txt }, token: { environment: TOKEN } }
configs: { settings: { content: "token=$TOKEN" } }
volumes:
  data: { labels: { kept: "yes" } }
  bound: { driver_opts: { type: none, o: bind, device: . } }`,
  };
  const app = (line: string): string => inside('run-app', line);

  beforeAll(async () => {
    up('run', files, '--profile', 'tools');
    await until(() => textOf('run/out/facts') !== '', 30_000, 'the command to report');
  });

  test('the command runs after the run-once service, as its user, with its variables and limits', () => {
    const facts = textOf('run/out/facts');
    expect(facts).toMatch(/^ran\n/);
    expect(facts).toMatch(/uid=1000\(web\) gid=1000\(web\) groups=0\(root\),.*1001\(logs\),4242\n\/seed\n/);
    expect(facts).toContain('[base override env-file <> one\ntwo]\n777');
    expect(facts).toMatch(/CapBnd:\s0+1001\n[^]*NoNewPrivs:\s1/);
    expect(app('cat /proc/sys/net/ipv4/ip_default_ttl; grep nameserver /etc/resolv.conf; ls /sys/class/net')).toBe(
      '33\nnameserver 127.0.0.1\nlo',
    );
    expect(facts).toMatch(/Cpus_allowed_list:\s0\n[^]*\n300\nuid=/);
    const state = JSON.parse(ok('query', '/1.0/instances/run-app/state')) as { memory: { total: number } };
    expect(state.memory.total).toBe(64 * 2 ** 20);
    expect(ok('config', 'get', 'run-app', 'user.team')).toBe('shop');
  });

  test('the root is read-only, and the mounts, devices, secrets and configs are there', () => {
    expect(app('touch /new 2>&1')).toContain('Read-only');
    expect(app('grep " /dev/shm " /proc/mounts')).toContain('size=8192k');
    expect(app('grep " /tmp " /proc/mounts')).toMatch(/noexec.*size=4096k/);
    expect(app('busybox stat -c "%F %t:%T" /dev/nothing')).toBe('character special file 1:5');
    expect(
      ok(
        'exec',
        'run-app',
        '--user=1000',
        '--',
        'grep',
        '-h',
        '.',
        '/run/secrets/key',
        '/run/secrets/named',
        '/etc/app.conf',
        '/bound/key.txt',
      ).split('\n'),
    ).toEqual(['from-file', 'from-variable', 'token=from-variable', 'from-file']);
    expect(app('ls /www; busybox stat -c %a /scratch')).toBe('750');
    expect(app('busybox stat -c "%u %a" /run/secrets/named')).toBe('1000 400');
    expect(ok('storage', 'volume', 'get', 'default', 'run_data', 'user.kept')).toBe('yes');
  });

  test('a privileged service of a profile reads the anonymous volume of a different one', () => {
    expect(inside('run-tool', 'cat /seed/file; touch /seed/new 2>&1')).toMatch(/^of the image.*Read-only/);
    expect(inside('run-tool', 'grep " /seed " /proc/mounts; cat /proc/self/uid_map')).toMatch(/seed[^]*\n\s*0\s+0\s/);
  });

  test('applying again changes nothing, and a stop sends the signal', () => {
    expect(apply('run', files, '--profile', 'tools', '--dry-run')).toMatchObject({ status: 0 });
    expect(textOf('run/out/runs')).toBe('ran');
    ok('stop', 'run-app');
    expect(textOf('run/out/signal')).toBe('USR1');
  });
});

describe('the keys for networks', () => {
  const files = {
    'compose.yaml': `services:
  my_db:
    image: $BOX
    command: serve db
    container_name: store
    networks: { back: { ipv4_address: 10.134.0.2, aliases: [sql], mac_address: "02:00:00:00:00:42", interface_name: db0 } }
    healthcheck: { test: [CMD, wget, -q, -O-, "http://127.0.0.1/"], interval: 300ms, start_period: 20s }
  web:
    image: $BOX
    command: serve web
    hostname: www
    domainname: shop.test
    networks: [back, front]
    links: ["my_db:database"]
    depends_on: { my_db: { condition: service_healthy } }
    extra_hosts: ["printer=10.134.0.99", "host.docker.internal:host-gateway"]
    dns_search: search.test
    dns_opt: ["timeout:1"]
    ports: ["127.0.0.1:${PORT}:80", "127.0.0.1::80"]
  side: { image: $BOX, network_mode: "service:web", security_opt: ["seccomp:unconfined", "apparmor:unconfined"], pull_policy: never }
  host: { image: $BOX, network_mode: host, command: serve host 127.0.0.1:${HOST_PORT} }
networks:
  back: { internal: true, ipam: { config: [{ subnet: 10.134.0.0/24 }] } }
  front: { enable_ipv6: true, driver_opts: { com.docker.network.driver.mtu: 1300 } }`,
  };
  const asks = (instance: string, name: string): string => inside(instance, `busybox timeout 3 wget -q -O- http://${name}/`);

  beforeAll(() => {
    up('net', files);
    up('guest', { 'compose.yaml': 'services: { app: { image: $BOX } }\nnetworks: { default: { external: true, name: net_front } }' });
  });

  test('a service is found by each of its names, and only on its networks', async () => {
    await until(() => asks('guest-app', 'web') === 'web', 20_000, 'the other stack to reach the service');
    for (const name of ['my_db', 'store', 'sql', 'database', 'net-my_db-1', '10.134.0.2'])
      expect([name, asks('net-web', name)]).toEqual([name, 'db']);
    expect([asks('net-my-db', 'www'), asks('guest-app', 'sql'), asks('guest-app', '10.134.0.2')]).toEqual(['web', '', '']);
  });

  test('NICs have their addresses, and only a network that is not internal has a route and, if asked, IPv6', async () => {
    expect(
      inside('net-my-db', 'ls /sys/class/net; cat /sys/class/net/db0/address; ip route | grep default; ip -6 addr | grep global'),
    ).toBe('db0\nlo\n02:00:00:00:00:42');
    expect(inside('net-web', 'cat /sys/class/net/eth0/mtu; ip route | grep default')).toMatch(/^1300\ndefault via \S+ dev eth0[^\n]*$/);
    await until(() => inside('net-web', 'ip -6 addr show eth0').includes('global'), 20_000, 'an IPv6 address');
  });

  test('the host name and the files of the resolver are as described', () => {
    expect(inside('net-web', 'hostname; hostname -f')).toBe('www\nwww.shop.test');
    expect(inside('net-web', 'cat /etc/hosts')).toMatch(/10\.134\.0\.99\sprinter[^]*\d\shost\.docker\.internal/);
    const resolver = inside('net-web', 'cat /etc/resolv.conf');
    for (const text of ['127.0.0.11', 'search.test', 'timeout:1']) expect(resolver).toContain(text);
    expect(inside('net-web', 'cat /etc/hosts /etc/resolv.conf')).toContain('shop.test');
  });

  test('ports are published, also on a free host port, and namespaces are shared', async () => {
    const free = ok('config', 'device', 'get', 'net-web', 'tcp-any-80', 'listen').split(':')[2]!;
    expect([await page(PORT), await page(free), await page(HOST_PORT)]).toEqual(['web', 'web', 'host']);
    expect([asks('net-side', '127.0.0.1'), asks('net-side', 'sql')]).toEqual(['web', 'db']);
    expect(apply('net', files, '--dry-run')).toMatchObject({ status: 0 });
  });
});

describe('the keys that loosen the separation from the host', () => {
  const shared = (): string => pathOf('loose/shared');
  const mountTmpfs = (path: string): void => {
    mkdirSync(path, { recursive: true });
    execFileSync('mount', ['--make-shared', '-t', 'tmpfs', 'tmpfs', path]);
  };

  beforeAll(() => {
    mountTmpfs(shared());
    up('loose', {
      'compose.yaml': `services:
  open: { image: $BOX, network_mode: none, security_opt: ["seccomp:unconfined"], volumes: ["./shared:/shared:rslave"] }
  plain: { image: $BOX, network_mode: none, volumes: ["./shared:/shared:rprivate"] }`,
    });
  });

  afterAll(() => void execFileSync('umount', ['--recursive', '--lazy', shared()]));

  test('only a service that is unconfined has no filter of system calls', () => {
    const mode = (instance: string): string => inside(instance, 'grep Seccomp: /proc/self/status');
    expect([mode('loose-open'), mode('loose-plain')]).toEqual(['Seccomp:\t0', 'Seccomp:\t2']);
  });

  test('the propagation of a bind decides whether it shows what the host mounts later', () => {
    mountTmpfs(join(shared(), 'later'));
    writeFileSync(join(shared(), 'later/file'), 'mounted');
    const read = (instance: string): string => inside(instance, 'cat /shared/later/file');
    expect([read('loose-open'), read('loose-plain')]).toEqual(['mounted', '']);
  });
});

describe('the keys for restarts, logs and updates', () => {
  const files = (version: string) => ({
    'compose.yaml': `x-box: &box { image: $BOX, network_mode: none, volumes: ["./out:/out"] }
services:
  first: { <<: *box, environment: { VERSION: ${version} }, pull_policy: always, build: . }
  second:
    <<: *box
    depends_on: { first: { condition: service_started, restart: true } }
    command: sh -c 'echo start >>/out/second; busybox seq 20000; exec sleep 1000'
    logging: { options: { max-size: 8k, max-file: 2 } }
  failing:
    <<: *box
    command: sh -c 'echo start >>/out/failing; until [ -e /out/fail ]; do sleep 0.1; done; exit 1'
    deploy: { restart_policy: { condition: on-failure, max_attempts: 2 } }`,
  });
  const starts = (service: string): number => textOf(`life/out/${service}`).split('\n').length;
  const output = (): string => (JSON.parse(ok('query', '/1.0/instances/life-second/x-output')) as { text: string }).text;

  beforeAll(() => up('life', files('a')));

  test('the log keeps only the last output', async () => {
    await until(() => output().includes('20000'), 20_000, 'the last line');
    await until(() => output().length <= 16 * 1024, 20_000, 'the log to rotate');
  });

  test('an update pulls a newer image of the tag, and restarts the service that asks for it', async () => {
    publish('2');
    up('life', files('b'));
    expect(inside('life-first', 'cat /version')).toBe('2');
    await until(() => starts('second') === 2, 20_000, 'the restart');
  });

  test('a failing service is restarted as often as its policy says', async () => {
    const before = starts('failing');
    writeFileSync(pathOf('life/out/fail'), '');
    const hasEnded = (): boolean => ok('config', 'get', 'life-failing', 'volatile.last_state.exit_status') === '1';
    await until(() => starts('failing') === before + 2 && hasEnded(), 30_000, 'two restarts');
  });
});

test('a stack is edited, and comes up again, without its files', () => {
  const compose = `services:
  web:
    image: \${BOX}
    stop_signal: SIGKILL
    env_file: web.env
    environment: { FROM_SHELL: $GREETING }
    secrets: [key]
    volumes: ["data:/data", "../shared:/shared"]
secrets: { key: { file: key.txt } }
volumes: { data: }
`;
  const stack = (args: string[], input?: string): string =>
    daemon.ok(['stack', ...args], { client: 'ours', input, env: { GREETING: 'other' } });
  const seen = (): string => inside('kept-web', 'echo $COLOR $FROM_SHELL $(cat /run/secrets/key /shared/note)');
  apply('kept', { 'compose.yaml': compose, 'web.env': 'COLOR=red\r\n', 'key.txt': 'key\n' }, '--dry-run');
  daemon.ok(['apply', '-f', pathOf('kept')], { client: 'ours', env: { GREETING: 'hello', UNRELATED: 'private' } });
  rmSync(pathOf('kept'), { recursive: true });
  writeFileSync(pathOf('shared/note'), 'note');
  expect(ok('query', '/1.0/x-stacks/kept/revisions/1')).not.toContain('private');
  expect(stack(['cat', 'kept'])).toBe(compose);
  stack(['up', 'kept', '--dry-run']);
  stack(['edit', 'kept', 'web.env'], 'COLOR=blue\n');
  expect(seen()).toBe('blue hello key note');
  expect(() => stack(['edit', 'kept'], compose.replace('key.txt', pathOf('shared/note')))).toThrow('Only the stored files are read');
  stack(['down', 'kept']);
  stack(['up', 'kept', '--revision', '1']);
  expect(seen()).toBe('red hello key note');
  expect(stack(['history', 'kept', '-f', 'csv']).match(/^\d/gm)).toEqual(['3', '2', '1']);
});
