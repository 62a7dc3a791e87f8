import { createHash } from 'node:crypto';

import { describe, expect, test } from '@jest/globals';

import { instanceEtag, profileEtag, projectEtag } from '../server/etag-values.js';
import { etagText, goJson, sorted } from './etag.js';

test('structs keep their order, maps are sorted by bytes, lists stay', () => {
  expect(etagText(['name', sorted({ b: '1', a: '2', A: '3', ä: '4', 𝒳: '5', '｡': '6' }), { z: 1, a: true }])).toBe(
    '["name",{"A":"3","a":"2","b":"1","ä":"4","｡":"6","𝒳":"5"},{"z":1,"a":true}]\n',
  );
});

test('maps of maps are sorted too, and keys that look like numbers sort as text', () => {
  expect(goJson(sorted({ root: { type: 'disk', path: '/' }, '10': {}, '9': {}, a: {} }))).toBe(
    '{"10":{},"9":{},"a":{},"root":{"path":"/","type":"disk"}}',
  );
});

test('what is special in HTML is escaped, other text is not', () => {
  expect(goJson('<a href="x">&\u2028\u2029é\n\t\b\u0001\u007f')).toBe(
    '"\\u003ca href=\\"x\\"\\u003e\\u0026\\u2028\\u2029é\\n\\t\\b\\u0001\u007f"',
  );
});

test('null, absent fields, broken text and numbers', () => {
  expect(goJson({ a: null, b: undefined, c: [undefined], d: '\ud800' })).toBe('{"a":null,"c":[null],"d":"\ufffd"}');
  expect(goJson([0, -0, 1.5, 1e21, 1e-7, 2 ** 53, 9007199254740993n])).toBe('[0,0,1.5,1e+21,1e-07,9007199254740992,9007199254740993]');
});

test('a key of an object prototype is a key like any other', () => {
  expect(goJson(sorted(JSON.parse('{"__proto__": "x", "a": "y"}') as Record<string, string>))).toBe('{"__proto__":"x","a":"y"}');
});

describe('values behind ETags', () => {
  // The hashes were sent by a stock 6.0.4 daemon for these objects.
  const hash = (value: unknown): string => createHash('sha256').update(etagText(value)).digest('hex');

  test('objects of a stock daemon give its hashes', () => {
    expect(hash({})).toBe('ca3d163bab055381827226140568f3bef7eaac187cebd76878e0b63e9e442356');
    const defaultProject = {
      'features.images': 'true',
      'features.networks': 'true',
      'features.networks.zones': 'true',
      'features.profiles': 'true',
      'features.storage.buckets': 'true',
      'features.storage.volumes': 'true',
    };
    expect(hash(projectEtag({ description: 'Default Incus project', config: defaultProject }))).toBe(
      '9289efd089a9cba50849c2e637cb098a19fee6941aa263e8c358c4ca89df700d',
    );
  });

  const profile = {
    name: 'default',
    project: 'default',
    description: 'Default Incus profile',
    config: { 'user.x': '<y>&z' },
    devices: { root: { type: 'disk', path: '/', pool: 'p' } },
  };

  test('a profile', () => {
    expect(hash(profileEtag(profile))).toBe('f7f32a3b96caec0067c0e8ecca77741fd70867d1410dc08e49b8b0fe65b104ab');
  });

  test('an instance, with its profiles', () => {
    const instance = {
      architecture: 'x86_64',
      ephemeral: false,
      config: CONFIG,
      devices: { root: { ...profile.devices.root, size: '1GiB' } },
    };
    expect(hash(instanceEtag(instance, [profile]))).toBe('e5100fc42957e8d00fe617cd4b7e9a9b1ac4102cc71eef41ec8c25dca1989509');
  });
});

const IDMAP =
  '[{"Isuid":true,"Isgid":false,"Hostid":1000000,"Nsid":0,"Maprange":1000000000},' +
  '{"Isuid":false,"Isgid":true,"Hostid":1000000,"Nsid":0,"Maprange":1000000000}]';
const CONFIG = {
  'volatile.uuid': '2b1eafdc-1b1b-46f9-b1e8-a6cc2d22139d',
  'limits.cpu': '2',
  'user.a': '<b>&"é',
  'volatile.apply_template': 'create',
  'volatile.cloud-init.instance-id': '4ef9ee9d-3548-463a-a527-94071703f41d',
  'volatile.idmap.base': '0',
  'volatile.idmap.next': IDMAP,
  'volatile.last_state.idmap': '[]',
  'volatile.uuid.generation': '2b1eafdc-1b1b-46f9-b1e8-a6cc2d22139d',
};
