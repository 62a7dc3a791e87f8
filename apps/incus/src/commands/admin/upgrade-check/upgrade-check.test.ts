import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import type { Certificate } from '@incus/api/access/certificate.js';
import type { Route } from '@incus/api/ingress/route.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { REMOVED_SETTINGS } from '@incus/api/values/removed-keys.js';
import { TestAuthority } from '../../../../../../test/fixtures/test-authority.js';
import type { ServerFacts } from './server-facts.js';
import { UPGRADE_STEPS } from './steps.js';
import { dueSteps } from './upgrade-check.js';

const NEW_SERVER: ServerFacts = {
  schema: 26,
  members: [],
  config: {},
  instances: [],
  networks: [],
  pools: [],
  routes: [],
  health: { findings: [] },
  notificationTargets: [],
  certificates: [],
  groups: [],
  projects: [],
  runningOperations: [],
};

const objectsOf = (facts: Partial<ServerFacts>): string[] => dueSteps({ ...NEW_SERVER, ...facts }).flatMap(({ objects }) => objects);

function service(name: string, keys: ConfigMap = {}, devices: DevicesMap = {}): Instance {
  const config = { 'user.compose.service': name, 'user.apply.set': `team/compose.shop /1.0/instances/${name}`, ...keys };
  return { name, project: 'team', config, expanded_config: config, expanded_devices: devices } as Partial<Instance> as Instance;
}

test('the steps are the headings of this release in the changelog', () => {
  const [, section = ''] = readFileSync(join(import.meta.dirname, '../../../../../../CHANGELOG.md'), 'utf8').split(/^## /m);
  expect(UPGRADE_STEPS.map(({ title }) => title)).toEqual(section.match(/(?<=^### ).+/gm));
});

test('a server that was installed with the previous release has only the steps for scripts', () => {
  expect(objectsOf({ instances: [service('db')] })).toEqual([]);
});

test.each(Object.keys(REMOVED_SETTINGS))('the key %s is named with its former value only', (key) => {
  const [former, other] = key === 'ingress.private_visitors' ? ['false', 'true'] : ['true', 'false'];
  expect(objectsOf({ config: { [key]: former } })).toEqual([`key ${key}=${former}`]);
  expect(objectsOf({ config: { [key]: other } })).toEqual([]);
});

test('a private name is named unless its route says who may visit it', () => {
  const route = (host: string, allow?: string): Route => ({ name: host, host, project: 'default', options: { allow } }) as Route;
  const routes = [route('nas.lan'), route('wiki.corp.example'), route('open.lan', 'any'), route('shop.example.com')];
  const config = { 'ingress.private_visitors': 'false', 'ingress.private_domains': 'corp.example' };
  expect(objectsOf({ config, routes }).slice(1)).toEqual(['route nas.lan', 'route wiki.corp.example']);
});

test('a stack is named once, and a host path only if a rollback could rewind it', () => {
  const disk = { type: 'disk', source: '/srv/shop/data', path: '/data' };
  const devices = {
    data: { ...disk, 'source.backup': 'true' },
    films: { ...disk, 'source.backup': 'false' },
    conf: { ...disk, readonly: 'true' },
  };
  const instances = [service('db', {}, devices), service('web')];
  expect(objectsOf({ config: { 'apply.rewind_all': 'true' }, instances }).slice(1)).toEqual(['stack shop (project team)']);
  expect(objectsOf({ config: { 'instances.keep_host_paths': 'true' }, instances }).slice(1)).toEqual([
    'disk data of instance db (project team)',
  ]);
});

test('a writable host path of a service is named until it is included or excluded', () => {
  const instances = [service('db', {}, { data: { type: 'disk', source: '/srv/shop/data', path: '/data' } })];
  expect(objectsOf({ instances })).toContain('disk data of instance db (project team)');
});

test('an older server has the defaults of its release without their keys, and its members are named', () => {
  const member = { is_serving: true, is_leader: false, boot: '' };
  const members = [
    { ...member, name: 'one', release: '0.5.0', schema: 26 },
    { ...member, name: 'two', release: '0.4.0', schema: 25 },
  ];
  const objects = objectsOf({ schema: 25, members });
  expect(objects.slice(0, 3)).toEqual([
    'the database, which has schema 25',
    'member two (0.4.0)',
    'the default of ingress.private_visitors',
  ]);
  expect(objects).not.toContain('the default of apply.keep_roots');
});

test('an instance is named if it has run since before the schema of the previous release', () => {
  const started = (name: string, status: string, last_used_at: string): Instance => ({ ...service(name), status, last_used_at });
  const instances = [
    started('old', 'Running', '2026-01-01T00:00:00Z'),
    started('off', 'Stopped', '2026-01-01T00:00:00Z'),
    started('never', 'Error', '1970-01-01T00:00:00Z'),
    started('new', 'Running', '2026-03-01T00:00:00Z'),
  ];
  expect(objectsOf({ upgradedAt: '2026-02-01T00:00:00Z', instances })).toEqual(['instance old (project team)']);
});

test.each([
  [{}, true],
  [{ 'authorization.client.default': 'allow' }, true],
  [{ 'authorization.client.oidc': 'allow' }, false],
  [{ 'authorization.client.oidc': 'groups' }, false],
  [{ 'authorization.openfga.api.url': 'https://fga.example' }, true],
  [{ 'openfga.api.url': 'https://fga.example', 'openfga.api.token': 'token', 'openfga.store.id': 'store' }, false],
])('with %j, the accounts of an issuer lose their access: %s', (keys, isNamed) => {
  const config = { 'oidc.issuer': 'https://login.example', ...keys };
  const named = objectsOf({ config }).filter((object) => object !== 'the OpenFGA store store');
  expect(named).toEqual(isNamed ? ['the accounts of https://login.example'] : []);
});

test('an expired certificate and a role that is as good as root are named', async () => {
  const authority = await TestAuthority.make();
  const entry = async (name: string, endsMs: number): Promise<Certificate> =>
    ({ name, type: 'client', certificate: (await authority.issue(name, { endsMs })).client.certificate.certificate }) as Certificate;
  const certificates = [await entry('old', Date.now() - 1000), await entry('new', Date.now() + 60_000)];
  const roles = ['viewer', 'operator'].map((role) => ({ role, type: 'project', project: 'web', name: 'web' }));
  expect(objectsOf({ certificates, groups: [{ name: 'team', description: '', members: [], roles }] })).toEqual([
    expect.stringMatching(/^client old: the certificate has expired on/),
    expect.stringMatching(/^group team: The role operator in project "web" is as good as root/),
  ]);
});
