import { describe, expect, test } from '@jest/globals';

import { compileFilter, parseFilter, valueOf } from './filter.js';

const instance = {
  architecture: 'x86_64',
  config: { 'image.os': 'BusyBox' },
  devices: {},
  ephemeral: false,
  profiles: ['default', 'web'],
  stateful: false,
  description: 'a (b) c',
  created_at: '2020-01-29T11:10:32Z',
  expanded_config: { 'image.os': 'BusyBox' },
  expanded_devices: { root: { path: '/', pool: 'default', type: 'disk' } },
  name: 'c1',
  status: 'Running',
  status_code: 103,
};

describe('filter', () => {
  test.each([
    ['architecture eq x86_64', true],
    ['architecture eq i686', false],
    ['name eq c1 and status eq Running', true],
    ['config.image.os eq BusyBox and expanded_devices.root.path eq /', true],
    ['name eq c2 or status eq Running', true],
    ['name eq c2 or name eq c3', false],
    ['name eq C1', true],
    ['name ne c1', false],
    ['not name eq c1', false],
    ['NOT name eq c2', true],
    ['name eq c.', true],
    ['name eq c', false],
    ['name eq ^c', true],
    ['name eq .*1$', true],
    ['name eq c1|zzz', true],
    ['name eq (', false],
    ['stateful eq false', true],
    ['stateful eq T', false],
    ['config.nothing eq x', false],
    ['config.nothing ne x', true],
    ['expanded_devices.root eq x', false],
    ['profiles eq ["default","web"]', true],
    ['profiles eq ["web","default"]', false],
    ['description eq "a \\(b\\) c"', true],
    // Left to right: (false or true) and false.
    ['name eq c2 or status eq Running and name eq c2', false],
    ['name eq c1 or status eq Stopped and name eq c2', false],
  ])('%s', (filter, expected) => {
    expect(compileFilter(filter)(instance)).toBe(expected);
  });

  test('an empty filter lets everything pass', () => {
    expect(compileFilter('  ')(instance)).toBe(true);
  });

  test.each([
    ['not', 'incomplete not clause'],
    ['foo', 'clause has no operator'],
    ['not foo', 'clause has no operator'],
    ['foo eq', 'clause has no value'],
    ['foo eq "bar', 'unterminated quote'],
    // 6.0 looks for the closing quote only in later words.
    ['foo eq "bar"', 'unterminated quote'],
    ['foo eq bar and', 'unterminated compound clause'],
    ['foo eq "bar egg" and', 'unterminated compound clause'],
    ['foo eq bar xxx', 'invalid clause composition'],
    ['foo eq bar AND x eq y', 'invalid clause composition'],
  ])('%s cannot be read', (filter, reason) => {
    expect(() => compileFilter(filter)).toThrow(expect.objectContaining({ kind: 'invalid', message: `Invalid filter: ${reason}` }));
  });

  test.each([
    ['created_at eq x', 'Invalid type "struct" for field "created_at"'],
    ['foo eq x', 'Invalid type "invalid" for field "foo"'],
    ['config eq x', 'Invalid type "map" for field "config"'],
    ['expanded_devices.zz.path eq /', 'Invalid type "invalid" for field "expanded_devices.zz.path"'],
    ['profiles eq x', "Failed to parse value: invalid character 'x' looking for beginning of value"],
    ['stateful eq maybe', 'Failed to parse value: strconv.ParseBool: parsing "maybe": invalid syntax'],
    ['status_code eq 103', 'Unsupported filter type "int" for field "status_code"'],
    ['status_code eq x', 'Failed to parse value: strconv.ParseInt: parsing "x": invalid syntax'],
    ['name gt x', 'Unsupported operation'],
  ])('%s does not fit the object', (filter, message) => {
    expect(() => compileFilter(filter)(instance)).toThrow(expect.objectContaining({ kind: 'internal', message }));
  });

  test('a quoted value keeps its words', () => {
    expect(parseFilter('foo eq "bar egg" or not baz eq yuk')).toEqual([
      { join: 'and', isNegated: false, field: 'foo', operator: 'eq', value: 'bar egg' },
      { join: 'or', isNegated: true, field: 'baz', operator: 'eq', value: 'yuk' },
    ]);
  });

  test('sizes compare as whole numbers', () => {
    expect(compileFilter('size eq 42')({ size: 42 })).toBe(true);
    expect(compileFilter('size ne 42')({ size: 41 })).toBe(true);
  });

  test('paths look through text maps and devices', () => {
    expect(valueOf(instance, 'expanded_devices.root.pool')).toBe('default');
    expect(valueOf(instance, 'config.image.os')).toBe('BusyBox');
    expect(valueOf(instance, 'constructor')).toBeUndefined();
    expect(valueOf({ config: null }, 'config.a')).toBe('');
    expect(compileFilter('locations eq []')({ locations: null })).toBe(true);
  });
});

test.each([
  ['status eq stopped,running', true],
  ['status ne stopped,running', false],
  ['status eq stopped,frozen', false],
  ['name eq c[0-9]{1,2}', true],
  ['expanded_config.i.os eq busybox', true],
  ['expanded_config.image.o eq busybox', false],
])('the lists and abbreviations that clients of 7.0 send: %s', (filter, expected) => {
  expect(compileFilter(filter)(instance)).toBe(expected);
});
