import { expect, test } from '@jest/globals';
import { healthCheckOf } from '@incus/api/instances/health-check.js';
import { validateInstanceConfig } from '@incus/api/instances/instance-config.js';
import { HEALTH_CHECK_ANNOTATION, parseRuntimeConfig } from '@incus/drivers/image/packing/runtime-config.js';
import { foldKeys, unfoldKeys } from '../exports/portable-keys.js';
import { withCheckAsOwnKeys } from './health-check-keys.js';
import { keysOfRuntimeConfig, withImageKeys, withImageRecord } from './image-keys.js';

const keysOf = (process: object, check?: object): Record<string, string> =>
  keysOfRuntimeConfig(parseRuntimeConfig(JSON.stringify({ process, annotations: { [HEALTH_CHECK_ANNOTATION]: JSON.stringify(check) } })));

test('a rebuild replaces the keys of the former image, and keeps those of the user and the profiles', () => {
  const profiles = [{ config: { 'environment.ZONE': '', 'oci.uid': '7' } }];
  const first = withImageKeys(
    { 'environment.OWN': 'user' },
    profiles,
    keysOf({ args: ['v1'], env: ['OWN=1', 'ZONE=1', 'OLD=1', 'EDITED=1'] }),
  );
  const second = withImageKeys({ ...first, 'environment.EDITED': 'user' }, profiles, keysOf({ args: ['v2', 'a b'], env: ['EDITED=2'] }));
  const ofImage = { 'oci.entrypoint': "v2 'a b'", 'oci.cwd': '/', 'oci.gid': '0' };
  const ofUser = { 'environment.OWN': 'user', 'environment.EDITED': 'user' };
  const { 'volatile.oci.image_config': record = '', ...config } = second;
  expect(config).toEqual({ ...ofUser, ...ofImage, 'volatile.container.oci': 'true' });
  expect(JSON.parse(record)).toEqual({ ...ofImage, 'environment.EDITED': '2', 'oci.uid': '0' });
  expect(withImageKeys(second, profiles, undefined)).toEqual(ofUser);
});

test('a key that the user has removed stays removed over several updates', () => {
  const keys = keysOf({ env: ['GONE=1', 'STAYS=1'] }, { Test: ['CMD', 'true'] });
  const { 'environment.GONE': _variable, 'healthcheck.command': _check, ...edited } = withImageKeys({}, [], withCheckAsOwnKeys(keys));
  expect(withImageKeys(withImageKeys(edited, [], keys), [], keys)).toEqual(edited);
});

test('the check of an image adds only keys that Terraform leaves to the server', () => {
  const config = withImageKeys({}, [], keysOf({ args: ['a'], env: ['A=1'] }, { Test: ['CMD', 'up'], Retries: 2 }));
  expect(Object.keys(config).filter((key) => !/^(environment|image|oci|volatile)\./.test(key))).toEqual([]);
  expect(healthCheckOf(config)).toMatchObject({ probes: [{ command: ['up'] }], retries: 2 });
});

test('an instance that has the check in its own keys gets that of the next image there', () => {
  const stored = withImageKeys({}, [], withCheckAsOwnKeys(keysOf({}, { Test: ['CMD', 'v1'] })));
  expect(withImageKeys(stored, [], keysOf({}, { Test: ['CMD', 'v2'] }))['healthcheck.command']).toBe('["v2"]');
});

test('without a record, the former image tells which keys a rebuild replaces', () => {
  const former = parseRuntimeConfig(JSON.stringify({ process: { args: ['v1', 'a;'], env: ['OLD=1', 'EDITED=1', 'NEW=1'] } }));
  const config = withImageRecord({ 'oci.entrypoint': 'v1 a\\;', 'environment.OLD': '1', 'environment.EDITED': 'user' }, former);
  const rebuilt = withImageKeys(config, [], keysOf({ args: ['v2'], env: ['EDITED=2', 'NEW=2'] }));
  expect(rebuilt).toMatchObject({ 'oci.entrypoint': 'v2', 'environment.EDITED': 'user', 'environment.NEW': '2' });
  expect(rebuilt['environment.OLD']).toBeUndefined();
});

test.each([
  [
    { Test: ['CMD', 'curl', '-f'], Interval: 5e9, Retries: 2 },
    { command: '["curl","-f"]', interval: '5s', retries: '2' },
  ],
  [
    { Test: ['CMD-SHELL', 'a || b'], Timeout: 15e8, StartPeriod: 6e10 },
    { command: 'a || b', timeout: '1500ms', start_period: '60s' },
  ],
  [
    { Test: ['CMD-SHELL', '["x"]'], Interval: 1, Timeout: 9e15 },
    { command: '["/bin/sh","-c","[\\"x\\"]"]', interval: '100ms', timeout: '3600s' },
  ],
  [{ Test: ['NONE'], Interval: 5e9 }, {}],
])('the HEALTHCHECK %j becomes valid keys', (check, expected) => {
  const keys = withCheckAsOwnKeys(keysOf({}, check));
  const found = Object.entries(keys).flatMap(([key, value]) => (key.startsWith('healthcheck.') ? [[key.slice(12), value]] : []));
  expect(Object.fromEntries(found)).toEqual(expected);
  expect(() => validateInstanceConfig('container', keys, { isExpanded: false })).not.toThrow();
});

test.each([{ args: 'sh' }, { args: ['a\0b'] }, { env: ['=x'] }, { env: [7] }, { user: { uid: -1 } }, { user: { gid: '0\nlxc.hook' } }])(
  'the process %j is refused',
  (process) => expect(() => keysOf(process)).toThrow('Invalid config.json of the OCI image'),
);

test('a backup has only keys that stock Incus knows, and gives back no others than it took', () => {
  const config = withImageKeys({ 'healthcheck.tcp': '80' }, [], keysOf({ args: ['a'] }, { Test: ['CMD', 'true'] }));
  expect(Object.keys(foldKeys(config)).filter((key) => !/^(oci|image)\./.test(key))).toEqual(['volatile.container.oci']);
  expect(unfoldKeys(foldKeys(config))).toEqual(config);
  expect(unfoldKeys({ 'image.x_keys': '{"raw.lxc":"x","healthcheck.tcp":"80"}' })).toEqual({ 'healthcheck.tcp': '80' });
});
