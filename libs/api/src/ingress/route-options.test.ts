import { createHash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { Seeded } from '../../../../test/simulation/seeded.js';
import { optionKey, parseRoutes, routesOf, withRoutes } from './route-config.js';
import { mergedOptions, parseHeader, parseRedirect, ROUTE_OPTIONS, type RouteOptionName, type RouteOptions } from './route-options.js';
import { linesOf } from './value-parts.js';
import { hashedPasswords, parseHash, passwordsError, routeUsersOf } from './route-passwords.js';
import { routeKeysError, type RouteOwner } from './route-rules.js';

const configOf = (route: string, options: RouteOptions) =>
  withRoutes(
    {},
    parseRoutes(route).map((one) => ({ ...one, options })),
  );

test('options are keys that come and go with their route', () => {
  const config = { ...configOf('a.lan/x.y:81', { allow: 'private' }), 'user.a': 'b' };
  expect(config).toEqual({ 'ingress.routes': 'a.lan/x.y:81', 'ingress.routes.a.lan/x.y.allow': 'private', 'user.a': 'b' });
  expect(withRoutes(config, routesOf(config))).toBe(config);
  expect(routesOf(withRoutes(config, parseRoutes('a.lan/x.y:82')))).toMatchObject([{ port: 82, options: { allow: 'private' } }]);
  expect(withRoutes(config, [])).toEqual({ 'user.a': 'b' });
});

test.each<[RouteOptionName, string, string]>([
  ['allow', '10.0.0.0/33', 'is not an address'],
  ['allow', ' , ', 'Name an address'],
  ['headers', 'X-A: b\rX-B: c', 'is not a header'],
  ['headers', 'Content-Length: 1', 'cannot change'],
  ['redirect', 'example.com/?a', 'without a query'],
  ['redirect', 'example.com@other.example', 'is not a host name'],
  ['to', '0.0.0.0', 'is not an IP address'],
  ['http_port', '0', 'is not a port'],
  ['password', 'hunter2', 'Write USER:PASSWORD'],
  ['password', 'ann:hunter2,bob:two', 'a list of users'],
  ['password', 'ann:$apr1$hunter2$hash', 'cannot check'],
  ['password', 'ann:{SSHA256}hunter2', 'cannot check'],
])('%s=%j is refused', (option, value, reason) => {
  expect(ROUTE_OPTIONS[option].check(value)).toContain(reason);
  expect(ROUTE_OPTIONS[option].check(value)).not.toContain('hunter2');
});

test.each<[string, RouteOptions, RouteOwner, string]>([
  ['a.lan', { passthrough: 'true', password: 'a:long enough now' }, 'instance', 'cannot be used with passthrough'],
  ['*', { headers: 'A: b' }, 'instance', 'always passes TLS through'],
  ['a.lan/x', { passthrough: 'true' }, 'instance', 'takes a whole host'],
  ['a.lan', { http_port: '80' }, 'instance', 'needs passthrough'],
  ['a.lan', { redirect: 'A.lan/new' }, 'instance', 'to itself'],
  ['a.lan', { redirect: 'b.lan', backend: 'https' }, 'instance', 'cannot be used with redirect'],
  ['a.lan', { strip_path: 'true' }, 'instance', 'has no path'],
  ['a.lan', { to: '127.0.0.1' }, 'instance', 'only a route of the server'],
  ['a.lan', {}, 'server', 'needs the option'],
  ['a.lan:1', { to: 'console' }, 'server', 'neither a port'],
])('%s with %j is refused for the %s', (route, options, owner, reason) => {
  expect(routeKeysError(configOf(route, options), {}, owner)).toContain(reason);
});

test('an option for a misspelled host is refused, and one whose route was removed stays', () => {
  const orphan = { [optionKey('b.lan', 'password')]: 'a:b' };
  expect(routeKeysError({ 'ingress.routes': 'a.lan', ...orphan }, {}, 'instance')).toContain('belongs to no route');
  expect(
    routeKeysError({ 'ingress.routes': 'a.lan', ...orphan }, { 'ingress.routes': 'a.lan,b.lan', ...orphan }, 'instance'),
  ).toBeUndefined();
});

test('a host cannot be changed so that its lock stays behind', () => {
  const stored = configOf('a.lan', { password: 'a:b' });
  expect(routeKeysError({ ...stored, 'ingress.routes': 'b.lan' }, stored, 'instance')).toContain('would lose its route');
  expect(routeKeysError({ ...stored, ...configOf('b.lan', { password: 'a:long enough now' }) }, stored, 'instance')).toBeUndefined();
  const open = configOf('a.lan', { allow: 'any' });
  expect(routeKeysError({ ...open, 'ingress.routes': 'b.lan' }, open, 'instance')).toBeUndefined();
  expect(routeKeysError({ ...stored, 'ingress.routes': '' }, stored, 'instance')).toBeUndefined();
});

test('a weak password is refused, unless it is stored already', async () => {
  const weak = configOf('a.lan', { password: 'ann:a' });
  expect(routeKeysError(weak, {}, 'instance')).toContain('too easy to guess');
  expect(routeKeysError(configOf('a.lan', { password: 'ann:a\nbob:long enough now' }), weak, 'instance')).toBeUndefined();
  await expect(hashedPasswords('ann:abababababababab', 'a.lan')).rejects.toThrow('too easy to guess');
});

test('a further instance lifts no option of a shared route', () => {
  const sharers = [{ options: { allow: 'private', plain_http: 'false' } }, { options: { allow: 'any', password: 'a:b' } }, {}];
  expect(mergedOptions(sharers)).toEqual({ allow: 'private', password: 'a:b' });
});

test('a hashed password is valid, fits its password, and is not hashed again', async () => {
  const hashed = await hashedPasswords('ann:sé:cret and long \r\nbob:long enough now', 'a.lan');
  const { digest, salt = '' } = parseHash(routeUsersOf(hashed)[0]?.secret ?? '') ?? {};
  expect(Buffer.from(digest ?? [])).toEqual(createHash('sha256').update('sé:cret and long ').update(salt).digest());
  expect([passwordsError(hashed), await hashedPasswords(hashed, 'b.lan')]).toEqual([undefined, hashed]);
});

const PIECES = ['a', 'X-A', ': ', ':', '.com', '/v1', 'https://', ':80', ...'%\\"#?@ \t\n\r\0ü'.split('')];

test('an accepted header or redirect has nothing that could end its line or change its host', () => {
  const random = new Seeded(1);
  const texts = Array.from({ length: 20_000 }, () => Array.from({ length: random.between(1, 5) }, () => random.pick(PIECES)).join(''));
  const headers = texts.filter((text) => ROUTE_OPTIONS.headers.check(text) === undefined).flatMap((text) => linesOf(text).map(parseHeader));
  const redirects = texts.flatMap((text) => parseRedirect(text) ?? []);
  expect(Math.min(headers.length, redirects.length)).toBeGreaterThan(100);
  for (const header of headers) expect(header?.join(':')).toMatch(/^[\w-]+:[ -~]*$/);
  for (const { host, path } of redirects) expect(`${host} ${path}`).toMatch(/^[a-z\d.-]+ (\/[\w%@.-]+)*$/);
});
