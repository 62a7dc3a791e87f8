import { expect, test } from '@jest/globals';
import { Seeded } from '../../../../test/simulation/seeded.js';
import { formatRoutes, parseRoute, parseRoutes, routesError } from './route-config.js';

test('a route is read in its normal form', () => {
  expect(formatRoutes(parseRoutes('Shop.Example.com./API/:8080,\n *.example.com/'))).toBe('shop.example.com/API:8080,*.example.com');
});

test.each([
  ['https://example.com', 'is not a route'],
  ['10.0.0.1', 'is an address'],
  ['a.*.com', 'is not a host name'],
  ['\u212Aiosk.example.com', 'is not a host name'],
  ['example.com:0', 'between 1 and 65535'],
  ['example.com/a/../b', 'the segment ".."'],
  ['example.com:1,EXAMPLE.com/:2', 'listed twice'],
])('%s is refused', (value, reason) => {
  expect(routesError(value)).toContain(reason);
});

const USUAL = ['a', 'Shop', '.com', '.b', '/v1', '*.', ':80', '-', '7'];
const ODD = [...'./:*,#%"\'\\${} \t\n\r\0ü\u212A'.split(''), '..', ':65536', 'x'.repeat(64)];

test('every accepted text has only plain characters, contains its host, and reads back the same', () => {
  const random = new Seeded(1);
  const texts = Array.from({ length: 5000 }, () =>
    Array.from({ length: random.between(1, 6) }, () => random.pick(random.chance(0.15) ? ODD : USUAL)).join(''),
  );
  const accepted = texts.filter((text) => typeof parseRoute(text) !== 'string');
  expect(accepted.length).toBeGreaterThan(300);
  for (const text of accepted) {
    const routes = parseRoutes(text);
    expect(formatRoutes(routes)).toMatch(/^(\*|(\*\.)?[a-z0-9][a-z0-9.-]*)(\/[\w.~@+-]+)*(:[1-9]\d{0,4})?$/);
    expect(text.replace(/[^!-~]/g, '?').toLowerCase()).toContain(routes[0]?.host);
    expect(parseRoutes(formatRoutes(routes))).toEqual(routes);
  }
});
