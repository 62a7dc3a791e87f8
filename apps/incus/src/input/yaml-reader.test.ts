import { describe, expect, test } from '@jest/globals';
import type { InstancePut } from '@incus/api/instances/instance.js';
import { fieldsOf, isShape } from '../output/conform.js';
import { yamlOf } from '../output/render.js';
import { type ShapeName, SHAPES } from '../output/shapes.js';
import { readOptionalYaml, readYaml } from './yaml-reader.js';

const read = (text: string): Promise<InstancePut> => readYaml<InstancePut>(text, 'InstancePut');

describe('reading a record', () => {
  test('values of options may be written as numbers and booleans, and keep their spelling', async () => {
    const { config, devices } = await read('config:\n  a: 1.50\n  b: yes\n  c: 0x10\n  d: "x"\n  e:\ndevices:\n  root: {size: 10GiB}\n');
    expect(config).toEqual({ a: '1.50', b: 'yes', c: '0x10', d: 'x', e: '' });
    expect(devices).toEqual({ root: { size: '10GiB' } });
  });

  test('missing fields get their zero value, and read-only fields are left out', async () => {
    expect(await read('description: d\nname: c1\nstate: {pid: 1}\n')).toEqual({
      architecture: '',
      config: null,
      devices: null,
      ephemeral: false,
      profiles: null,
      stateful: false,
      description: 'd',
    });
  });

  test.each(['', ' \r\n', '# comment\n', '---\n', 'null\n', '{}', 'name: c1\n'])(
    '%j is refused by edit, and is no input for create',
    async (text) => {
      await expect(read(text)).rejects.toThrow('The input is empty');
      expect(await readOptionalYaml(text, 'InstancePut')).toBeUndefined();
    },
  );

  test('unknown and repeated fields are refused at any depth, but a merged field can be overridden', async () => {
    await expect(read('confg: {}')).rejects.toThrow('line 1: field confg not found in type api.Instance');
    const acl = (text: string): Promise<unknown> => readYaml(text, 'NetworkACLPut');
    await expect(acl('ingress:\n- {action: drop, name: x}')).rejects.toThrow('line 2: field name not found in type api.NetworkACLRule');
    await expect(acl('ingress: []\ningress: []')).rejects.toThrow('line 2: field ingress already set');
    const merged = await acl('ingress:\n- &rule {action: drop}\n- <<: *rule\n  action: allow\n');
    expect(merged).toMatchObject({ ingress: [{ action: 'drop' }, { action: 'allow' }] });
  });

  test.each(Object.keys(SHAPES).filter((name) => name !== 'InstanceState' && isShape(`${name}Put`)))(
    'the output of show is accepted for %s',
    async (name) => {
      const put = `${name}Put` as ShapeName;
      const writable = fieldsOf(put).map((field) => field.name);
      const read = await readYaml<object>(yamlOf({ description: 'd', attributes: [] }, name), put);
      expect(writable).toEqual(expect.arrayContaining(Object.keys(read)));
    },
  );

  test.each(['2031-07-01 12:00:00', '2031-07-01T12:00:00', '"2031-07-01T12:00:00Z"'])('the time %s is in UTC', async (time) => {
    expect(await readYaml(`expires_at: ${time}`, 'InstanceSnapshotPut')).toEqual({ expires_at: '2031-07-01T12:00:00Z' });
  });

  test.each([
    'common: &c {user.a: b}\nconfig: {<<: *c}',
    'x-anchors: [&v b, &unused c]\nconfig: {user.a: *v}',
    'configs: {web: &c {user.a: b}}\nconfig: *c',
    'base: &b {config: {user.a: b}}\n<<: *b',
  ])('a key that holds anchors is left out: %j', async (text) => {
    expect((await read(text)).config).toEqual({ 'user.a': 'b' });
  });

  test.each(['confg: {user.a: &v b}\ndescription: *v', 'config: &c {user.a: b}\nother: *c', 'Devices: &d {}'])(
    'an anchor does not excuse the unknown field of %j',
    (text) => expect(read(text)).rejects.toThrow('not found in type api.Instance'),
  );

  test('block texts, anchors and comments', async () => {
    const { config } = await read('# c\nconfig:\n  a: |\n    x\n    y\n  b: &v 1\n  c: *v\n');
    expect(config).toEqual({ a: 'x\ny\n', b: '1', c: '1' });
  });

  test('quoted texts may go on at the margin', async () => {
    const { config, description } = await read('config:\n  a: "-- B\n\nabc\n\n-- E\n\n"\n  b: \'x\ny\'\ndescription: d\n');
    expect([config, description]).toEqual([{ a: '-- B\nabc\n-- E\n', b: 'x y' }, 'd']);
    await expect(read('config:\n  a: "open\nb: 1\n')).rejects.toThrow(/^yaml: line 4: unexpected end .* quoted scalar/);
  });

  test('mistakes are collected', async () => {
    await expect(read('ephemeral: 5\nprofiles: x\nconfig: [a]\n')).rejects.toThrow(
      'yaml: unmarshal errors:\n  line 1: cannot unmarshal !!int `5` into bool\n  line 2: cannot unmarshal !!str `x` into []string\n  line 3: cannot unmarshal !!seq into map[string]string',
    );
    await expect(read('just some text')).rejects.toThrow('cannot unmarshal !!str `just so...` into api.InstancePut');
    await expect(read('a: [')).rejects.toThrow(/^yaml: line/);
  });
});
