import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { Connection } from '@incus/db/sqlite/connection.js';
import { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { convert } from './convert.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-access-rules-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

type Config = Readonly<Record<string, string>>;
const SCRIPTLET = { 'authorization.scriptlet': 'def authorize(details, object, entitlement):\n  return details.Protocol != "oidc"\n' };
const OPENFGA = { 'openfga.api.url': 'https://fga.example.org', 'openfga.api.token': 'token', 'openfga.store.id': 'store' };
const renamed = Object.fromEntries(Object.entries(OPENFGA).map(([key, value]) => [`authorization.${key}`, value]));

function converted(kind: 'lxd' | 'incus', config: Config, more = ''): { readonly obstacles: string[]; readonly config: Config } {
  const rows = Object.entries(config).map(([key, value]) => `INSERT INTO config (key, value) VALUES ('${key}', '${value}');`);
  const source = SourceDatabase.fromDump(`CREATE TABLE config (id INTEGER PRIMARY KEY, key TEXT, value TEXT); ${rows.join('')} ${more}`);
  const file = join(folder, 'taken.db');
  const findings = convert(file, source, { kind, version: '', dir: '/var/lib/source', isClustered: false }, '/var/lib/incus');
  const taken = Connection.open(file, { readonly: true });
  const stored = taken.all<{ key: string; value: string }>('SELECT key, value FROM config');
  taken.close();
  source.close();
  return {
    obstacles: findings.filter((finding) => finding.kind === 'obstacle').map(({ about }) => about),
    config: Object.fromEntries(stored.map(({ key, value }) => [key, value])),
  };
}

test.each<Config>([
  SCRIPTLET,
  { ...SCRIPTLET, 'authorization.client.oidc': 'scriptlet', 'authorization.client.tls': 'allow' },
  { ...SCRIPTLET, 'authorization.client.default': 'scriptlet' },
  OPENFGA,
  { ...renamed, 'authorization.client.tls': 'openfga', 'authorization.openfga.tls.identifier': 'fingerprint' },
  { 'authorization.client.oidc': 'deny', 'authorization.client.unix': 'deny', 'authorization.client.tls-restricted': 'tls' },
])('access rules of Incus are carried over: %j', (config) => {
  expect(converted('incus', config)).toEqual({ obstacles: [], config });
});

test.each<['lxd' | 'incus', string, Config]>([
  ['incus', 'authorization.scriptlet', { 'authorization.scriptlet': 'load("other")' }],
  ['incus', 'authorization.client.tls', { 'authorization.client.tls': 'future' }],
  ['incus', 'authorization.future', { 'authorization.future': 'strict' }],
  ['lxd', 'rbac.api.url', { 'rbac.api.url': 'https://rbac.example.org' }],
  ['lxd', 'candid.api.url', { 'candid.api.url': 'https://candid.example.org' }],
  ['lxd', 'openfga.api.url', OPENFGA],
])('a rule of %s that would not be enforced stops the takeover: %s', (kind, key, config) => {
  expect(converted(kind, config).obstacles).toEqual([`server configuration key "${key}"`]);
});

test("LXD's groups with members stop the takeover, and so does a trusted CA beside identities that are lost", () => {
  const tables = `CREATE TABLE identities (id INTEGER PRIMARY KEY, type INTEGER, identifier TEXT, name TEXT, metadata TEXT);
    INSERT INTO identities VALUES (1, 7, 'ab', 'ci', '{}');
    CREATE TABLE auth_groups (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO auth_groups VALUES (1, 'unused'), (2, 'deployers');
    CREATE TABLE identities_auth_groups (identity_id INTEGER, auth_group_id INTEGER); INSERT INTO identities_auth_groups VALUES (1, 2);`;
  expect(converted('lxd', { 'core.trust_ca_certificates': 'true' }, tables).obstacles).toEqual([
    'authorization group "deployers"',
    'server configuration key "core.trust_ca_certificates"',
  ]);
});

test('an unknown key that may confine a guest stops the takeover; one that grants something is dropped', () => {
  const tables = `CREATE TABLE profiles_config (id INTEGER PRIMARY KEY, profile_id INTEGER, key TEXT, value TEXT);
    INSERT INTO profiles_config VALUES (1, 1, 'security.delegate_bpf', 'true'), (2, 1, 'security.protection.unknown', 'true');`;
  expect(converted('lxd', {}, tables).obstacles).toEqual(['profile "default"']);
});
