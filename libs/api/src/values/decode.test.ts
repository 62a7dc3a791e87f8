import { describe, expect, test } from '@jest/globals';

import { decode } from './decode.js';
import { ImagesPostSchema } from '../images/image.schema.js';
import { InstanceExecPostSchema } from '../instances/instance-exec.schema.js';
import {
  InstancePostSchema,
  InstancePutPatchSchema,
  InstancePutSchema,
  InstancesPostSchema,
  InstancesPutSchema,
} from '../instances/instance.schema.js';
import { ServerPutSchema } from '../server/server.schema.js';

describe('decode reads bodies as the contract does', () => {
  test('missing and null fields are zero values, unknown fields are ignored', () => {
    const body = decode(InstancesPostSchema, { name: 'c1', config: null, ephemeral: null, color: 'red' });
    expect(body).toMatchObject({ name: 'c1', config: {}, devices: {}, ephemeral: false, type: '', profiles: null, start: false });
    expect(body.source).toMatchObject({ type: '', allow_inconsistent: false });
    expect(body).not.toHaveProperty('color');
  });

  test('null as the whole body is the zero value', () => {
    expect(decode(ServerPutSchema, null)).toEqual({ config: {} });
    expect(decode(InstancesPutSchema, {})).toEqual({ state: null });
  });

  test('a list keeps the difference between null and empty where it matters', () => {
    expect(decode(InstancesPostSchema, { profiles: [] }).profiles).toEqual([]);
    expect(decode(InstancesPostSchema, { profiles: null }).profiles).toBeNull();
    expect(decode(InstancePutSchema, { profiles: null }).profiles).toEqual([]);
    expect(decode(ImagesPostSchema, {}).source).toBeNull();
  });

  test('keys match without regard to case, an exact match wins', () => {
    expect(decode(InstancePostSchema, { config: { a: 'b' }, Name: 'x', name: 'y' })).toMatchObject({ Config: { a: 'b' }, name: 'y' });
  });

  test.each([
    [InstancesPostSchema, { name: 5 }, 'Invalid value for "name": expected a string, got a number'],
    [InstancesPostSchema, [], 'Invalid request body: expected an object, got an array'],
    [InstancesPostSchema, 'x', 'Invalid request body: expected an object, got a string'],
    [InstancesPostSchema, { config: { 'limits.cpu': 2 ** 53 } }, 'Invalid value for "config.limits.cpu": expected a string, got a number'],
    [InstancesPostSchema, { config: ['a'] }, 'Invalid value for "config": expected an object, got an array'],
    [InstancesPostSchema, { devices: { root: 'x' } }, 'Invalid value for "devices.root": expected an object, got a string'],
    [InstancesPostSchema, { source: 'x' }, 'Invalid value for "source": expected an object, got a string'],
    [InstancesPostSchema, { type: 'jail' }, 'Invalid value for "type": expected container or virtual-machine'],
    [InstancesPostSchema, { ephemeral: 'yes' }, 'Invalid value for "ephemeral": expected a boolean, got a string'],
    [InstancesPostSchema, { profiles: 'default' }, 'Invalid value for "profiles": expected an array, got a string'],
    [InstanceExecPostSchema, { user: -1 }, 'Invalid value for "user": too small: expected number to be >=0'],
    [InstanceExecPostSchema, { width: 1.5 }, 'Invalid value for "width": expected an integer, got a number'],
    [InstanceExecPostSchema, { command: [1] }, 'Invalid value for "command.0": expected a string, got a number'],
    [
      ImagesPostSchema,
      { expires_at: '2020-02-30T00:00:00Z' },
      'Invalid value for "expires_at": expected a time in RFC 3339 format, such as 2026-01-31T12:00:00Z',
    ],
    [InstancePutPatchSchema, { config: 'x' }, 'Invalid value for "config": expected an object, got a string'],
  ] as const)('%#: wrong types are named', (schema, body, message) => {
    expect(() => decode(schema as typeof InstancesPostSchema, body)).toThrow(expect.objectContaining({ kind: 'invalid', message }));
  });

  test('a key that would reach the prototype is refused', () => {
    const body: unknown = JSON.parse('{"config": {"__proto__": "x"}}');
    expect(() => decode(InstancesPostSchema, body)).toThrow('not allowed as a key');
  });

  test('a patch has only what was sent; null counts as not sent', () => {
    expect(decode(InstancePutPatchSchema, { config: { a: null }, description: '', profiles: null, Ephemeral: true })).toEqual({
      config: { a: '' },
      description: '',
      ephemeral: true,
    });
    expect(decode(InstancePutPatchSchema, {})).toEqual({});
  });
});

test('numbers and booleans in keys and device options become text', () => {
  const post = decode(InstancesPostSchema, { config: { a: 2, b: true, c: 0.5 }, devices: { root: { 'boot.priority': 1 } } });
  expect([post.config, post.devices]).toEqual([{ a: '2', b: 'true', c: '0.5' }, { root: { 'boot.priority': '1' } }]);
});
