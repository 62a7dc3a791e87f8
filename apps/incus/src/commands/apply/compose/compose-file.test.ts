import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { ApplyObject } from '@incus/api/server/apply.js';
import { stackNetworkName } from '@incus/api/server/stack.js';
import { readCompose } from '@incus/client/compose/compose-file.js';
import type { LoadOptions } from '@incus/client/compose/load/project.js';
import { splitReference } from '@incus/client/compose/server-facts.js';
import type { ComposeServer } from '@incus/client/compose/translate/stack.js';
import { SERVICE_KEYS } from '@incus/client/compose/translate/service-keys.js';
import { readDocuments } from '../input-files.js';
import { localFiles } from './local-files.js';
import type { StackData } from '@incus/api/server/stack-data.js';

const top = mkdtempSync(join(tmpdir(), 'incus-ts-compose-'));
const directory = join(top, 'app');
let warnings: string[];

beforeEach(() => {
  rmSync(directory, { recursive: true, force: true });
  warnings = [];
});
afterAll(() => rmSync(top, { recursive: true }));

const SERVER: ComposeServer = {
  ...{ project: 'default', isClustered: false, isLocal: true, sharedPools: [] },
  profileDevices: { root: { type: 'disk', path: '/', pool: 'pool' }, lan: { type: 'nic', network: 'br0' } },
  networks: [
    { name: 'br0', type: 'bridge', config: {} },
    { name: 'edge-1', type: 'mesh', config: { 'user.compose.network': 'edge_default', 'user.apply.set': 'default/compose.edge' } },
    { name: 'other-1', type: 'mesh', config: { 'user.compose.network': 'other_default', 'user.apply.set': 'tenant/compose.other' } },
  ],
  layoutOf: async () => ({ own_networks: true, reason: '' }),
  sourceOf: async (alias) => ({ type: 'image', alias, certificate: '', allow_inconsistent: false }),
  sha256: (text) => createHash('sha256').update(text).digest('hex'),
};
const EARLIER_SET: Partial<ComposeServer> = { layoutOf: async () => ({ own_networks: false, reason: 'An earlier release applied it' }) };
const CLUSTER = { isClustered: true, isLocal: false };

function write(files: Record<string, string | Buffer>): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), content, { mode: 0o644 });
  }
}

/** By their names. */
async function translated(
  text: string | Buffer,
  server: Partial<ComposeServer> = {},
  options: Partial<LoadOptions> = {},
): Promise<Record<string, ApplyObject>> {
  write({ 'compose.yaml': text });
  const files = { ...localFiles(), environment: { OUTER: 'outer' }, warn: (warning: string) => void warnings.push(warning) };
  const all = { directory, name: '', profiles: [], environmentFiles: [], ...options };
  const { described } = await readCompose(readDocuments(directory), all, files, { ...SERVER, ...server });
  return Object.fromEntries(described.map(({ object }) => [object.name, object]));
}

const service = async (keys: string, rest = '', server: Partial<ComposeServer> = {}): Promise<ApplyObject> =>
  Object.values(await translated(`services:\n  web: { image: web, ${keys} }\n${rest}`, server)).at(-1)!;

const environmentOf = ({ config }: ApplyObject): Record<string, string> =>
  Object.fromEntries(Object.entries(config).flatMap(([key, value]) => (key.startsWith('environment.') ? [[key.slice(12), value]] : [])));

const network = (key: string): string => stackNetworkName('default', 'app', key);

describe('a path with a Windows drive', () => {
  test.each(['C:/dir:/data', 'C:/dir:/data:ro', 'C:\\dir:/data'])('%s is a path of the client', async (mount) => {
    await expect(service(`volumes: ['${mount}']`, '', CLUSTER)).rejects.toThrow('dir is a path of this client');
  });

  test('gets a warning on a local server', async () => {
    await service("volumes: ['C:/dir:/data']");
    expect(warnings).toContainEqual(expect.stringContaining('C:/dir is a path of Windows'));
  });

  test('is not confused with a volume of one letter', async () => {
    const { devices } = await service("volumes: ['c:/data:ro']", 'volumes: { c: {} }');
    expect(Object.values(devices ?? {})).toContainEqual(expect.objectContaining({ pool: 'pool', path: '/data', readonly: 'true' }));
  });
});

describe('process 1 and its streams', () => {
  const withEarlier = (...names: string[]): Partial<ComposeServer> => ({
    layoutOf: async () => ({ own_networks: true, reason: '', earlier_services: names }),
  });

  test('a new service gets the defaults of Docker, also beside an earlier one', async () => {
    expect((await service('', '', withEarlier('db'))).config).toMatchObject({
      'oci.init': 'false',
      'oci.tty': 'false',
      'oci.stdin': 'false',
    });
  });

  // That release answers a change of these keys with a fresh root disk.
  test('on a server of 0.5.0 with apply.keep_init, a service has the keys that the client of 0.5.0 gave it', async () => {
    const server = { layoutOf: async () => ({ own_networks: true, reason: '', earlier_services: [], keeps_init: true }) };
    expect(await service('tty: true', '', server)).toEqual(await service('', '', withEarlier('web')));
    expect((await service('init: false', '', server)).config).toMatchObject({ 'oci.init': 'false', 'oci.tty': 'true' });
  });

  test('an earlier service stays as it is, with a warning, until its owner sets oci.init', async () => {
    expect(await service('init: false, tty: true', '', withEarlier('web'))).toEqual(await service(''));
    expect(warnings).toEqual([expect.stringContaining('incus stack down app')]);
    const chosen = 'x-incus: { config: { oci.init: "false" } }';
    expect(await service(chosen, '', withEarlier('web'))).toEqual(await service(chosen, '', withEarlier()));
  });

  test('false and true have the same result only for keys that change no container in Docker', async () => {
    const ignored: string[] = [];
    for (const key of SERVICE_KEYS) {
      const [off] = await Promise.allSettled([service(`${key}: false`, '', withEarlier())]);
      const [on] = await Promise.allSettled([service(`${key}: true`, '', withEarlier())]);
      if (off.status === 'fulfilled' && JSON.stringify(off) === JSON.stringify(on) && warnings.length === 0) ignored.push(key);
      warnings = [];
    }
    expect(ignored).toEqual(['expose', 'attach', 'develop', 'mem_swappiness', 'oom_kill_disable']);
  });
});

test('one proxy serves a port on both 0.0.0.0 and [::]', async () => {
  const { devices } = await service('ports: ["[::]:80:80", "0.0.0.0:80:80", "[::]:81:80"]');
  expect(Object.values(devices).flatMap(({ listen }) => listen ?? [])).toEqual(['tcp:0.0.0.0:80', 'tcp:[::]:81']);
});

describe('a file that an earlier release took', () => {
  const text = `x-limits: &limits { mem_limit: 1g }
common: &common { <<: *limits, restart: always }
services:
  web:
    <<: *common
    restart: unless-stopped
    image: web:\${TAG}
    command: serve --title "a b"
    ports: [8080:80, "[::1]:53:5353/udp"]
    depends_on: { db: { condition: service_healthy } }
  db:
    image: db
    user: 70
    env_file: db.env
    environment: [BOTH=own, PRICE=5$$]
    volumes: ["data:/var/lib/db/", "./db.env:/etc/db.env:ro"]
    healthcheck: { test: [CMD, ready, -q], interval: 1s }
volumes: { data: }
`.replaceAll('\n', '\r\n');
  const asWindowsSavesIt = Buffer.from(`\ufeff${text}`, 'utf16le');
  beforeEach(() => write({ '.env': 'TAG=1.10\r\nDB_URL="db/${TAG}"\r\n', 'db.env': "FROM_FILE='$kept'\nURL=$DB_URL\nBOTH=file\n" }));

  test('is translated for a stack on the default network', async () => {
    const { app_data: volume, web, db } = await translated(asWindowsSavesIt, EARLIER_SET);
    expect(volume).toMatchObject({ kind: 'volume', pool: 'pool', exclusive: true });
    expect(web).toMatchObject({ image: 'web:1.10', depends_on: ['db'], restart: true, exclusive: true });
    expect(web?.waits_for).toEqual({ db: 'healthy' });
    expect(web?.config).toEqual({
      ...{ 'user.compose.service': 'web', 'backups.volumes': 'stack', 'boot.autorestart.policy': 'always' },
      ...{ 'boot.autorestart': 'true', 'boot.autostart.priority': '-1', 'boot.stop.priority': '1' },
      ...{ 'limits.memory': '1024MiB', 'oci.command': "serve --title 'a b'" },
    });
    expect(web?.devices).toEqual({
      'tcp-8080': { type: 'proxy', listen: 'tcp:0.0.0.0:8080', connect: 'tcp:0.0.0.0:80', 'connect.nic': 'true' },
      'udp-53': { type: 'proxy', listen: 'udp:[::1]:53', connect: 'udp:0.0.0.0:5353', 'connect.nic': 'true' },
    });
    expect(db?.config).toEqual({
      ...{ 'environment.FROM_FILE': '$kept', 'environment.URL': 'db/1.10', 'environment.BOTH': 'own', 'environment.PRICE': '5$' },
      ...{
        'boot.autostart': 'false',
        'healthcheck.command': '["ready","-q"]',
        'healthcheck.interval': '1s',
        'oci.user': '70',
        'user.compose.service': 'db',
        'backups.volumes': 'stack',
      },
    });
    expect(db?.devices).toEqual({
      'disk-var-lib-db': { type: 'disk', pool: 'pool', source: 'app_data', path: '/var/lib/db', 'initial.copy': 'true' },
      [`disk-etc-db-env-${SERVER.sha256('/etc/db.env').slice(0, 6)}`]: {
        type: 'disk',
        source: join(directory, 'db.env'),
        path: '/etc/db.env',
        readonly: 'true',
        shift: 'auto',
        recursive: 'true',
        'source.create': 'true',
      },
    });
  });

  test('keeps its instances, volumes and device names after an upgrade', async () => {
    const names = async (server: Partial<ComposeServer>): Promise<unknown> =>
      Object.values(await translated(`name: My.App\n${text}`, server)).map(({ name, devices }) => [name, Object.keys(devices)]);
    expect(await names(EARLIER_SET)).toContainEqual(['My.App_data', []]);
    expect(await names({})).toContainEqual(['myapp_data', []]);
  });

  test.each([['networks: [back]', EARLIER_SET, /networks.back: the stack cannot have networks of its own. An earlier release/]])(
    'cannot get %s',
    (keys, server, message) => expect(service(keys, 'networks: { back: }', server)).rejects.toThrow(message),
  );
});

describe('loading', () => {
  test('an override file and an extended service are merged by the rules of each key', async () => {
    write({
      'base/common.yaml': `services:
  root: { image: base, labels: [a=1, b=2], volumes: ["./d:/d", "./e:/e"], command: [one], dns: 1.1.1.1 }
  base: { extends: root, ports: ["80:80"], logging: { driver: json-file, options: { max-file: 2 } }, cap_drop: [ALL] }`,
      'compose.override.yaml': `services:
  web:
    labels: { a: !reset null }
    volumes: ["./f:/e/"]
    command: two
    ports: ["80:80/tcp", "81:80"]
    dns: [2.2.2.2, 1.1.1.1]
    logging: { driver: local }
    cap_add: !override [KILL]
    user:
  gone: !reset null`,
    });
    const all = await translated(
      'services:\n  gone: { image: a }\n  web: { extends: { file: base/common.yaml, service: base }, user: me, cap_add: [CHOWN] }',
    );
    const { config, devices } = all['app-web']!;
    expect(all['app-gone']).toBeUndefined();
    expect(config).toMatchObject({
      'user.b': '2',
      'oci.command': 'two',
      'oci.dns.nameservers': '1.1.1.1,2.2.2.2',
      'oci.capabilities': 'kill',
      'oci.user': 'me',
    });
    expect([config['user.a'], config['oci.log.files']]).toEqual([undefined, undefined]);
    expect(Object.keys(devices).filter((name) => name.startsWith('tcp'))).toEqual(['tcp-80', 'tcp-81']);
    expect([devices['disk-d']?.['source'], devices['disk-e']?.['source']]).toEqual([join(directory, 'base/d'), join(directory, 'f')]);
  });

  test('an included file has its own directory and variables, and errors name it', async () => {
    write({ '.env': 'B=outer', 'db/.env': 'A=inner\nB=inner', 'db/db.yaml': 'services:\n  db: { image: "$A-$B", volumes: ["./d:/d"] }' });
    expect((await translated('include: [db/db.yaml]'))['app-db']).toMatchObject({
      image: 'inner-outer',
      devices: { 'disk-d': { source: join(directory, 'db/d') } },
    });
    const overridden = { image: 'mine', devices: { 'disk-d': { source: join(directory, 'db/d') } } };
    expect(await translated('include: [db/db.yaml]\nservices: { db: { image: mine }, twin: { extends: db } }')).toMatchObject({
      'app-db': overridden,
      'app-twin': overridden,
    });
    await expect(translated('include: [compose.yaml]')).rejects.toThrow(/includes itself/);
  });

  test('a service of a profile runs only with it', async () => {
    const text = (required: boolean): string => `services:
  web: { image: web, depends_on: { debug: { condition: service_started, required: ${required} } } }
  debug: { image: debug, profiles: [tools] }`;
    expect(Object.keys(await translated(text(false)))).toEqual([network('default'), 'app-web']);
    await expect(translated(text(true))).rejects.toThrow(/"debug" is in no active profile/);
    expect((await translated(text(true), {}, { profiles: ['tools'] }))['app-web']?.depends_on).toEqual(['app-debug']);
    write({ 'ci.env': 'COMPOSE_PROFILES=other,tools' });
    expect(await translated(text(true), {}, { environmentFiles: [join(directory, 'ci.env')] })).toHaveProperty('app-debug');
  });

  test('variables come from the files in order', async () => {
    write({ 'a.env': 'A=1\nUNSET=file\nOWN=$T\nOUTER\nNONE\nHASH= #a #b\n', 'raw.env': '# no\nRAW="$A" #x\n', 'b.env': 'B=$A\n' });
    const web = await service(`env_file: [a.env, { path: raw.env, format: raw }, b.env, { path: none.env, required: false }],
      environment: { UNSET: , T: true, F: 1.1, O: 8, Q: "1.10", P: "$COMPOSE_PROJECT_NAME", EMPTY: "", LINES: "a\\nb" }`);
    expect(environmentOf(web)).toEqual({
      A: '1',
      B: '1',
      OWN: 'true',
      OUTER: 'outer',
      HASH: '#a',
      RAW: '"$A" #x',
      T: 'true',
      F: '1.1',
      O: '8',
      Q: '1.10',
      P: 'app',
    });
    expect(web.config['oci.environment']).toBe('{"EMPTY":"","LINES":"a\\nb"}');
  });
});

describe('translating', () => {
  test('networks get subnets and ranges, and NICs their names and routes', async () => {
    const all = await translated(`services:
  my_db: { image: db, container_name: store, networks: { back: { ipv4_address: 10.9.0.5, aliases: [sql] } } }
  web: { image: web, networks: [back, front, edge], links: ["my_db:database"], ports: ["80"] }
  side: { image: side, network_mode: "service:web" }
networks:
  back: { internal: true, ipam: { config: [{ subnet: 10.9.0.0/24 }] } }
  front: { enable_ipv6: true, ipam: { config: [{ subnet: "fd00:9::/64" }] } }
  edge: { external: true, name: edge_default }
  unused: { driver: macvlan }`);
    expect(all[network('back')]?.config).toMatchObject({
      ...{ 'ipv4.address': '10.9.0.1/24', 'ipv4.dhcp.ranges': '10.9.0.2-10.9.0.4,10.9.0.6-10.9.0.254' },
      ...{ 'ipv4.nat': 'false', 'ipv4.routing': 'false', 'ipv6.address': 'none' },
    });
    expect(all[network('front')]?.config).toMatchObject({ 'ipv4.address': 'auto', 'ipv6.address': 'fd00:9::1/64', 'ipv6.nat': 'true' });
    expect(all['app-my-db']?.devices).toMatchObject({
      lan: { type: 'none' },
      eth0: { 'dns.aliases': 'my_db,store,database,app-my_db-1,sql', 'ipv4.gateway': 'none' },
    });
    const { devices } = all['app-web']!;
    expect(['eth0', 'eth1', 'eth2'].map((name) => [devices[name]?.['network'], devices[name]?.['ipv4.gateway']])).toEqual([
      ['edge-1', undefined],
      [network('front'), 'none'],
      [network('back'), 'none'],
    ]);
    expect(devices['tcp-any-80']).toMatchObject({ listen: 'tcp:0.0.0.0:0', 'connect.source': 'client' });
    expect(all['app-side']).toMatchObject({ config: { 'oci.network': 'instance:app-web' }, restarts_with: ['app-web'] });
  });

  test('a service that others wait for to complete runs once', async () => {
    const all = await translated(`services:
  init: { image: a }
  web: { image: a, depends_on: { init: { condition: service_completed_successfully, restart: true } } }`);
    expect(all['app-init']?.state).toBe('once');
    expect(all['app-web']).toMatchObject({ state: 'running', waits_for: { 'app-init': 'completed' }, restarts_with: ['app-init'] });
  });

  test('in a cluster, a stack stays on one member, and is moved unless it has a host path', async () => {
    const configOf = async (volume: string): Promise<unknown[]> => {
      const { config } = (await translated(`services: { a: { image: a }, b: { image: a, volumes: ["${volume}"] } }`, CLUSTER))['app-a']!;
      return [config['placement.label'], config['placement.policy'], config['cluster.evacuate']];
    };
    expect(await configOf('/data')).toEqual(['app', 'together', 'refresh-migrate']);
    expect(await configOf('/srv:/data')).toEqual(['app', 'together', undefined]);
  });

  test('of an earlier set on a mesh network, only the services that share a volume or a host path stay together', async () => {
    const all = await translated(
      `services:
  a: { image: a, volumes: [/data, "/etc/localtime:/etc/localtime:ro"] }
  b: { image: a, volumes_from: ["a:ro"] }
  c: { image: a, volumes: ["/srv/x:/x"] }
  d: { image: a, volumes: ["/srv/x/y:/x"] }
  e: { image: a, volumes: ["/etc/localtime:/etc/localtime:ro"] }`,
      { ...CLUSTER, ...EARLIER_SET, networks: [{ name: 'br0', type: 'mesh', config: {} }] },
    );
    const keys = (key: string): unknown[] => 'abcde'.split('').map((name) => all[name]?.config[key]);
    expect(keys('placement.label')).toEqual(['app.a', 'app.a', 'app.c', 'app.c', undefined]);
    expect(keys('cluster.evacuate')).toEqual(['refresh-migrate', 'refresh-migrate', undefined, undefined, 'refresh-migrate']);
    expect(all['b']?.devices['disk-data']).toMatchObject({ source: 'app_a_data', readonly: 'true' });
  });

  test('a remote client sends a read-only file along, and says what to do about other relative paths', async () => {
    write({ 'a.conf': 'a' });
    const { config } = await service('volumes: ["./a.conf:/etc/a.conf:ro"]', '', CLUSTER);
    expect(JSON.parse(config['oci.files']!)).toMatchObject([{ path: '/etc/a.conf', content: btoa('a') }]);
    await expect(service('volumes: ["./a.conf:/a"]', '', CLUSTER)).rejects.toThrow(/Make the mount read-only/);
    await expect(service('volumes: ["./data:/a"]', '', CLUSTER)).rejects.toThrow(/Use a named volume/);
  });

  test.each([
    ['cap_add: [ALL], cap_drop: [CHOWN]', 'oci.capabilities', expect.stringMatching(/^dac_override,.*sys_admin/)],
    ['cap_drop: [all]', 'oci.capabilities', 'none'],
    ['restart: always, deploy: { restart_policy: { condition: on-failure, max_attempts: 3 } }', 'boot.autorestart.policy', 'on-failure:3'],
    ['logging: { driver: none }', 'oci.log.size', '4KiB'],
    ['cpuset: "1"', 'limits.cpu', '1-1'],
    ['cpu_shares: 512', 'limits.cpu.allowance', '50%'],
    ['cpu_quota: 25000', 'limits.cpu.allowance', '25ms/100ms'],
    ['mem_limit: 1g, memswap_limit: 3g', 'limits.memory.swap', '2048MiB'],
    ['extra_hosts: ["a:::1", "b=[::2]"]', 'oci.hosts', 'a=::1,b=::2'],
  ])('%s sets %s', async (keys, key, value) => expect((await service(keys)).config[key]).toEqual(value));

  test.each([
    ['command: a && b', /compose.yaml:2: .*would end before "&"/],
    ['entrypoint: a > b', /would end before ">"/],
    ['environment: { PIN: 012345 }', /compose.yaml:2: .*PIN: YAML reads 012345 as 5349/],
    ['labels: { version: 1.10 }', /"1.10" or "1.1"/],
    ['environment: { DEBUG: True }', /"True" or "true"/],
  ])('%s would be changed, and is refused', (keys, message) => expect(service(keys)).rejects.toThrow(message));

  test.each([
    ['logging: { driver: none }', /the last 8 KiB are kept/],
    ['cap_add: [SYS_MODULE]', /cannot load kernel modules/],
    ['network_mode: host, ports: ["80:80"]', /no ports are published/],
  ])('%s is taken with a warning', async (keys, message) => {
    await service(keys);
    expect(warnings).toEqual([expect.stringMatching(message)]);
  });

  test.each([
    [
      'pid: host, typo: 1, restart: maybe',
      /compose.yaml:2: services.web.pid: not supported. Each.*\n.*typo: not supported.*\n.*"maybe" is not supported/,
    ],
    ['volumes: ["/var/run/docker.sock:/s"]', /Docker's socket/],
    ['volumes: ["data:/data"]', /"data" is not listed/],
    ['volumes: [{ type: bind, source: /, target: /a, volume: { subpath: b } }]', /need "type: volume"/],
    ['networks: [back]', /"back" is not listed/],
    ['networks: { default: { ipv4_address: 10.0.0.2 } }', /needs a subnet/],
    ['secrets: [key]', /"key" is not listed/],
    ['cap_add: [NET_ADMN]', /no capability "NET_ADMN"/],
    ['deploy: { replicas: 2 }', /deploy.replicas: a service has one instance/],
    ['depends_on: [ghost]', /there is no service "ghost"/],
    ['extends: web', /extends itself/],
    ['volumes_from: [web]', /takes its own volumes/],
    ['image: twice', /image: this key is given twice/],
    ['command: "${NONE:?say it}"', /NONE is required: say it/],
    ['ulimits: { nofile: { soft: 1, hard: 2, typo: 3 } }', /typo/],
  ])('%s is refused by its name', (keys, message) => expect(service(keys)).rejects.toThrow(message));

  test.each([
    ['services: { web: { image: web, pull_policy: build } }', /the service has no "build"/],
    ['services: { a_b: { image: a }, a-b: { image: b } }', /would be named "app-a-b"/],
    ['services: { a: { image: a } }\nnetworks: { default: { external: true, name: other_default } }', /"other_default" does not exist/],
  ])('%s is refused', (text, message) => expect(translated(text)).rejects.toThrow(message));
});

test.each([
  ['nginx:1.27', 'docker.io', 'nginx:1.27'],
  ['library/nginx', 'docker.io', 'library/nginx'],
  ['localhost:5000/a/b:1', 'localhost:5000', 'a/b:1'],
])('%s is from %s', (reference, ...parts) => expect(splitReference(reference)).toEqual(parts));

describe('a relative path', () => {
  const having = (data: Partial<StackData> = {}, isLocal = true): Partial<ComposeServer> => ({
    isLocal,
    layoutOf: async () => ({ own_networks: true, reason: '', data: { restricted: false, disks: [], volumes: [], ...data } }),
  });
  const bound = (source: string) => ({ disks: [{ service: 'web', path: '/a', pool: '', source, backup: 'true' }] });
  const disk = async (mount: string, server = having()) => (await service(`volumes: [${mount}]`, '', server)).devices['disk-a'] ?? {};

  test('is in backups unless it begins too large, the project is restricted, or the user chooses', async () => {
    expect((await disk('"./data:/a"'))['source.backup']).toBe('true');
    expect((await disk('"./data:/a"', having({ restricted: true })))['source.backup']).toBeUndefined();
    expect((await disk('"/srv/data:/a"'))['source.backup']).toBeUndefined();
    expect((await disk('{ type: bind, source: ./data, target: /a, x-incus: { backup: false } }'))['source.backup']).toBe('false');
    write({ 'data/film': '' });
    truncateSync(join(directory, 'data/film'), 11 * 2 ** 30);
    expect((await disk('"./data:/a"', having(bound(join(directory, 'data')))))['source.backup']).toBe('true');
    expect((await disk('"./data:/a"'))['source.backup']).toBeUndefined();
    expect(warnings).toEqual([expect.stringMatching(/more than 10 GiB/)]);
  });

  test.each(['.', '..'])('is not in backups as %s, which has the files of the stack', async (path) => {
    expect((await disk(`"${path}:/a"`))['source.backup']).toBeUndefined();
    expect(warnings).toEqual([expect.stringMatching(/contains the files of the stack/)]);
  });

  test('that was edited is sent again if it is read-only, and is refused otherwise', async () => {
    write({ 'conf/app.ini': 'open' });
    const digest = localFiles().trees?.digestOf(join(directory, 'conf')) ?? '';
    const filled = (known: string) =>
      having({ volumes: [{ pool: 'pool', name: 'v', path: './conf', file: '', digest: known, filled: true }] }, false);
    for (const known of [digest, digest.replace(/-.*/, '')]) await disk('"./conf:/a"', filled(known));
    write({ 'conf/app.ini': 'shut' });
    await expect(disk('"./conf:/a"', filled(digest))).rejects.toThrow(/conf has changed since/);
    const all = await translated('services: { web: { image: web, volumes: ["./conf:/a:ro"] } }', filled(digest));
    expect(all['v']?.config['user.compose.digest']).not.toBe(digest);
    await expect(disk('"./conf:/a:ro"', having(bound('/srv/conf'), false))).rejects.toThrow(/would not arrive/);
  });

  test('keeps its bind or its volume, and never gets an empty volume in their place', async () => {
    const volumes = [{ pool: 'fast', name: 'moved', path: './data', file: '', digest: '', filled: true }];
    expect(await disk('"./data/db:/a"', having({ volumes }))).toMatchObject({ pool: 'fast', source: 'moved/db' });
    expect(await disk('"../data:/a"', having(bound('/srv/data'), false))).toMatchObject({ source: '/srv/data' });
    await expect(disk('".:/a"', having({ volumes }))).rejects.toThrow(/whose data is in volume/);
    await expect(disk('"./new:/a"', having(bound('/srv/data'), false))).rejects.toThrow(/would replace/);
    await expect(disk('"./app.conf:/a"', having({}, false))).rejects.toThrow(/does not exist/);
  });
});

test('from a remote client, a directory below ~ becomes a volume, unless the stack has it as a bind', async () => {
  const diskWith = async (disks: StackData['disks']): Promise<unknown> => {
    const layoutOf = async () => ({ own_networks: true, reason: '', data: { restricted: false, disks, volumes: [] } });
    return (await service('volumes: ["~/no-such-data:/data"]', '', { isLocal: false, layoutOf })).devices['disk-data'];
  };
  const source = '/home/ann/no-such-data';
  expect(await diskWith([])).toMatchObject({ pool: 'pool' });
  expect(await diskWith([{ service: 'web', path: '/data', pool: '', source, backup: '' }])).toMatchObject({ source });
});

describe('a restricted project without networks', () => {
  const tenant = (instances: Record<string, string>, taken: string[]): Partial<ComposeServer> => ({
    layoutOf: async () => ({
      own_networks: false,
      reason: 'it has no subnets',
      shared_network: { instances, taken },
      data: { restricted: true, blocks_low_level: true, blocks_time_zone: true, disks: [], volumes: [] },
    }),
  });

  test('a service whose name is taken gets that of the stack too, and keeps it', async () => {
    for (const server of [tenant({}, ['web']), tenant({ web: 'app-web' }, ['app-web'])])
      expect(await service('', '', server)).toMatchObject({ name: 'app-web', config: { 'oci.dns.names': 'web=app-web' } });
    expect((await service('', '', tenant({ web: 'web' }, ['web']))).name).toBe('web');
  });

  test('a service gets neither a low-level key nor a host path', async () => {
    const keys = 'stop_grace_period: 1m, ulimits: { memlock: -1 }, volumes: ["/etc/localtime:/etc/localtime:ro"]';
    const { config, devices } = await service(keys, '', tenant({}, []));
    expect(Object.keys(config).filter((key) => /grace|shutdown|memlock/.test(key))).toEqual(['user.compose.stop_grace_period']);
    expect([devices, warnings.length]).toEqual([{}, 2]);
  });

  test('an internal network is refused', async () => {
    await expect(service('networks: [back]', 'networks: { back: { internal: true } }', tenant({}, []))).rejects.toThrow(
      'it has no subnets',
    );
  });
});
