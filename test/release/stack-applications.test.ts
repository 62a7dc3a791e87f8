/** nginx, PostgreSQL and Redis each serve a page, update and roll back. A tenant runs them from a remote client, in a cluster. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Stack } from '@incus/api/server/stack.js';
import { programOf } from '../fixtures/daemon.js';
import { killDnsmasqs } from '../fixtures/mesh-pair.js';
import { nginxImage, postgresImage, redisImage } from '../fixtures/official-images.js';
import { ReplicatedPair } from '../fixtures/replicated-pair.js';
import { describeIf } from '../fixtures/skip.js';
import { hasStackServers } from '../fixtures/stack-servers.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(600_000);

const PORT = 18_083;
const SERVERS = ['m1', 'm2'] as const;
const TENANT = [
  'restricted=true',
  'limits.memory=8GiB',
  'features.networks=true',
  'restricted.networks.mesh.subnets=10.200.0.0/20',
  'restricted.snapshots=allow',
  'restricted.devices.proxy=allow',
];

let pair: ReplicatedPair;
let directory: string;

/** Runs a program on the host of the witness, in the directory of the Compose file. */
function onClient(words: readonly string[], input: string | Buffer = '') {
  const [program = '', ...args] = [...pair.lan.on(2), ...words];
  const { dir } = pair.member('w');
  const env = { ...process.env, INCUS_DIR: dir, INCUS_CONF: join(dir, 'tenant') };
  return spawnSync(program, args, { env, input, cwd: directory, encoding: 'utf8', timeout: 300_000 });
}

function incus(line: string, input?: string | Buffer): string {
  const { status, stdout, stderr } = onClient([programOf('ours'), ...line.split(' ')], input);
  if (status !== 0) throw new Error(`${line}: ${stderr}`);
  return stdout.trim();
}

function up(variables: string): void {
  writeFileSync(join(directory, '.env'), variables.replaceAll(' ', '\n'));
  incus('stack up -d');
}

function prepare(stack: string, imageOf: (version: string) => Buffer, files: Readonly<Record<string, string>>): void {
  directory = join(pair.member('w').dir, stack);
  mkdirSync(directory);
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text, { mode: 0o755 });
  for (const version of ['1', '2']) incus('image import -', imageOf(version));
}

async function untilServed(stack: string, text: string): Promise<void> {
  const { services } = JSON.parse(incus(`query /1.0/x-stacks/${stack}?project=team`)) as Stack;
  const url = `http://${pair.lan.address(services[0]?.location === 'm1' ? 0 : 1)}:${PORT}/cgi-bin/page`;
  await until(() => onClient(['curl', '-sm2', url]).stdout.trim() === text, 60_000, `the page "${text}"`);
}

const page = (query: string): string => `#!/bin/sh\necho; echo $(cat /version) $(${query})\n`;

/** A service that shows what is in `db`. */
const web = (image: string): string => `  web:
    image: ${image}:\${TAG}
    command: httpd -f -h /www
    init: true
    stop_signal: SIGTERM
    user: web
    environment: [PGHOST=db, PGUSER=postgres, PGPASSWORD=secret]
    ports: ["${PORT}:80"]
    volumes: ["./page:/www/cgi-bin/page:ro"]
    depends_on: { db: { condition: service_healthy } }`;

describeIf(hasStackServers(), "needs Debian's PostgreSQL, Redis and nginx")('applications', () => {
  beforeAll(async () => {
    pair = await ReplicatedPair.start({}, { hasNetworks: true });
    pair.createPool('pool', 'dir');
    pair.ok('project', 'create', 'team', ...TENANT.flatMap((setting) => ['-c', setting]));
    pair.ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool', '--project', 'team');
    const token = pair.ok('config', 'trust', 'add', 'tenant', '--restricted', '--projects', 'team', '--quiet').split('\n').at(-1);
    incus(`remote add cluster ${token} --project team`);
    incus('remote switch cluster');
    // So that each request for a service goes through a different member.
    pair.ok('cluster', 'set', 'm1', 'scheduler.instance=manual');
  });

  afterAll(async () => {
    for (const server of SERVERS) await pair.member(server).crash();
    for (const server of SERVERS) killDnsmasqs(pair.member(server));
    await pair.dispose();
  });

  test('nginx fills its template from variables, and logs to /dev/stdout', async () => {
    prepare('site', nginxImage, {
      'site.template': 'server { listen 80; return 200 "${NGINX_VERSION} ${GREETING}"; }',
      'compose.yaml': `services:
  web:
    image: nginx:\${TAG}
    environment: [GREETING]
    ports: ["${PORT}:80"]
    volumes: ["./site.template:/etc/nginx/templates/site.conf.template:ro"]`,
    });
    up('TAG=1 GREETING=hello');
    await untilServed('site', '1 hello');
    expect(incus('stack logs site -t')).toMatch(/^web \| \d{4}-\S+Z .*"GET \/cgi-bin\/page/m);
    incus('stack exec site web touch /leftover');
    incus('stack up site web --force-recreate');
    expect(incus('stack exec site web ls /')).not.toContain('leftover');
    expect(() => up('TAG=2 GREETING=un"quoted')).toThrow(/\[emerg\][^]*back as it was/);
    await untilServed('site', '1 hello');
    up('TAG=2 GREETING=welcome');
    await untilServed('site', '2 welcome');
    incus('stack rollback site --yes');
    await untilServed('site', '1 hello');
    incus('stack down site');
  });

  test('PostgreSQL takes its volume, drops its rights, and runs the init scripts once', async () => {
    prepare('shop', postgresImage, {
      'init.sql': "CREATE TABLE orders AS SELECT 'seed' AS item",
      page: page("psql -Atc 'TABLE orders'"),
      'compose.yaml': `services:
${web('postgres')}
  db:
    image: postgres:\${TAG}
    environment: [POSTGRES_PASSWORD=secret]
    volumes: ["tables:/var/lib/postgresql/data", "./init.sql:/docker-entrypoint-initdb.d/init.sql:ro"]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 120s }
volumes: { tables: }`,
    });
    up('TAG=1');
    incus('stack run --rm shop web psql -q', "INSERT INTO orders VALUES ('book')");
    await untilServed('shop', '1 seed book');
    up('TAG=2');
    incus('stack exec -u web shop db psql -U postgres', "DELETE FROM orders WHERE item = 'seed'");
    await untilServed('shop', '2 book');
    incus('stack rollback shop --yes');
    await untilServed('shop', '1 seed book');
    incus('stack down shop');
  });

  test('Redis takes options as its command, and keeps its data in the volume of its image', async () => {
    prepare('counter', redisImage, {
      page: page('redis-cli -h db get visits'),
      'compose.yaml': `services:
${web('redis')}
  db:
    image: redis:\${TAG}
    command: --save 3600 1
    healthcheck: { test: redis-cli ping, interval: 1s, start_period: 30s }`,
    });
    writeFileSync(join(directory, '.env'), 'TAG=1');
    expect(incus('stack run --rm . web redis-cli -h db incrby visits 10')).toBe('10');
    up('TAG=1');
    incus('stack restart counter');
    await untilServed('counter', '1 10');
    expect(incus('stack exec counter db ps')).toMatch(/ web .*redis-server/);
    up('TAG=2');
    incus('stack exec counter db redis-cli incr visits');
    await untilServed('counter', '2 11');
    incus('stack rollback counter --yes');
    await untilServed('counter', '1 10');
    incus('stack down counter');
  });
});
