import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import type { ApplyObject } from '@incus/api/server/apply.js';
import { Seeded } from '../../../../../../test/simulation/seeded.js';
import { readDocuments } from '../input-files.js';
import { readCompose } from './compose-file.js';
import { type ComposeHost, splitReference } from './host.js';
import { Variables } from './variables.js';

const directory = mkdtempSync(join(tmpdir(), 'incus-ts-compose-'));
afterAll(() => rmSync(directory, { recursive: true }));

const HOST: ComposeHost = {
  ...{ pool: 'pool', needsOneMember: false, isLocal: true },
  sourceOf: async (alias) => ({ type: 'image', alias, certificate: '', allow_inconsistent: false }),
};

async function translated(text: string | Buffer): Promise<ApplyObject[]> {
  writeFileSync(join(directory, 'compose.yaml'), text);
  return (await readCompose(readDocuments(directory)[0]!, HOST, 'app')).described.map(({ object }) => object);
}

const service = async (keys: string): Promise<ApplyObject> => (await translated(`services:\n  web: { image: web, ${keys} }`))[0]!;

test('a file as Windows saves it, with anchors, variables and environment files, becomes volumes and instances', async () => {
  writeFileSync(join(directory, '.env'), 'COMPOSE_TEST_TAG=1.10\r\nCOMPOSE_TEST_URL="db/${COMPOSE_TEST_TAG}"\r\n');
  writeFileSync(join(directory, 'db.env'), "FROM_FILE='$kept'\nURL=$COMPOSE_TEST_URL\nBOTH=file\n");
  const text = `x-limits: &limits { mem_limit: 1g }
common: &common { <<: *limits, restart: always }
services:
  web:
    <<: *common
    restart: unless-stopped
    image: web:\${COMPOSE_TEST_TAG}
    command: serve --title "a b"
    ports: [8080:80, "[::1]:53:5353/udp"]
    depends_on: { db: { condition: service_healthy } }
  db:
    image: db
    env_file: db.env
    environment: [BOTH=own, PRICE=5$$]
    volumes: ["data:/var/lib/db/", "./db.env:/etc/db.env:ro"]
    healthcheck: { test: [CMD, ready, -q], interval: 1s }
volumes: { data: }
`.replaceAll('\n', '\r\n');
  const [volume, web, db] = await translated(Buffer.from(`\ufeff${text}`, 'utf16le'));
  expect(volume).toMatchObject({ kind: 'volume', name: 'app_data', pool: 'pool', exclusive: true });
  expect(web).toMatchObject({ image: 'web:1.10', depends_on: ['db'], restart: true, exclusive: true });
  expect(web?.config).toEqual({
    ...{ 'boot.autorestart': 'true', 'boot.autostart.priority': '-1', 'boot.stop.priority': '1' },
    ...{ 'limits.memory': '1024MiB', 'oci.command': "serve --title 'a b'" },
  });
  expect(web?.devices).toEqual({
    'tcp-8080': { type: 'proxy', listen: 'tcp:0.0.0.0:8080', connect: 'tcp:0.0.0.0:80', 'connect.nic': 'true' },
    'udp-53': { type: 'proxy', listen: 'udp:[::1]:53', connect: 'udp:0.0.0.0:5353', 'connect.nic': 'true' },
  });
  expect(db?.config).toEqual({
    ...{ 'environment.FROM_FILE': '$kept', 'environment.URL': 'db/1.10', 'environment.BOTH': 'own', 'environment.PRICE': '5$' },
    ...{ 'boot.autostart': 'false', 'healthcheck.command': '["ready","-q"]', 'healthcheck.interval': '1s' },
  });
  expect(Object.values(db?.devices ?? {})).toEqual([
    { type: 'disk', pool: 'pool', source: 'app_data', path: '/var/lib/db', 'initial.copy': 'true' },
    { type: 'disk', source: join(directory, 'db.env'), path: '/etc/db.env', readonly: 'true', shift: 'true' },
  ]);
});

test.each([
  ['build: ., cap_add: [ALL]', /compose.yaml:2: services.web.build: not supported. Build.*\n.*services.web.cap_add: not supported/],
  ['restart: on-failure', /"on-failure" is not supported/],
  ['ports: ["80"]', /a random host port is not supported/],
  ['volumes: [/data]', /a volume without a name/],
  ['volumes: ["data:/data"]', /"data" is not listed/],
  ['volumes: ["./missing:/data"]', /missing does not exist/],
  ['user: postgres', /names are not supported/],
  ['deploy: { replicas: 2 }', /deploy.replicas: not supported/],
  ['depends_on: [ghost]', /there is no service "ghost"/],
  ['image: twice', /image: this key is given twice/],
  ['command: "${COMPOSE_TEST_NONE:?say it}"', /COMPOSE_TEST_NONE is required: say it/],
])('%s is refused by its name', (keys, message) => expect(service(keys)).rejects.toThrow(message));

test.each([
  ['nginx:1.27', 'docker.io', 'nginx:1.27'],
  ['library/nginx', 'docker.io', 'library/nginx'],
  ['localhost:5000/a/b:1', 'localhost:5000', 'a/b:1'],
])('%s is from %s', (reference, ...parts) => expect(splitReference(reference)).toEqual(parts));

const variables = new Variables(new Map(Object.entries({ A: 'a', E: '' })));

test('variables have the operators of Compose', () => {
  expect(variables.expand('$A ${A}x ${E:-d} [${E-d}] ${N:-${A:+{y}}} $$A 5$ $1')).toBe('a ax d [] {y} $A 5$ $1');
});

test('any text survives with its dollar signs doubled, and otherwise expands or is refused by a message about variables', () => {
  const random = new Seeded(1);
  const pieces = ['$', '${', '}', '{', 'A', 'N', ':-', '?', '+', ' '];
  const outcome = (text: string): string => {
    try {
      return `variables: ${variables.expand(text)}`;
    } catch (error) {
      return (error as Error).message;
    }
  };
  for (let round = 0; round < 2000; round++) {
    const text = Array.from({ length: random.below(10) }, () => random.pick(pieces)).join('');
    expect(variables.expand(text.split('$').join('$$'))).toBe(text);
    expect(outcome(text)).toMatch(/variable/);
  }
});

test.each([
  ['ulimits: { nofile: { soft: 1, hard: 2, typo: 3 } }', /typo/],
  ['volumes: [{ type: bind, source: /, target: /a, volume: { subpath: b } }]', /need "type: volume"/],
  ['volumes: [{ type: bind, source: /, target: /a, tmpfs: { size: 1m } }]', /need "type: tmpfs"/],
])('options that would have no effect are refused: %s', async (keys, message) => {
  await expect(service(keys)).rejects.toThrow(message);
});
