import { expect, test } from '@jest/globals';
import { routeProblem } from '@incus/api/ingress/route-rules.js';
import { changedOptions, draftOf, optionFlags, optionsOf, type RouteKind, withStoredUsers } from './route-draft.js';

const ROUTE = { host: 'shop.test', path: '/', port: undefined };
const ALL = {
  allow: 'private',
  password: 'ann:hash',
  backend: 'h2',
  redirect: 'other.test',
  strip_path: 'true',
  headers: 'A: b',
  plain_http: 'true',
  passthrough: 'true',
  http_port: '80',
  proxy_protocol: 'true',
  shared: 'true',
  to: '192.0.2.1',
};

test.each<RouteKind>(['serve', 'redirect', 'passthrough'])('the kind %s keeps only options that fit together', (kind) => {
  for (const owner of ['instance', 'server'] as const)
    for (const host of ['shop.test', '*']) {
      const options = optionsOf({ ...draftOf({ ...ROUTE, host, options: ALL }), kind }, owner);
      expect([options.allow, routeProblem({ ...ROUTE, host, options }, [], owner)]).toEqual(['private', undefined]);
    }
});

test('a password changes only with its users, and is in no command', () => {
  const before = { password: 'ann:hash', plain_http: 'true' };
  const draft = draftOf({ ...ROUTE, options: before });
  expect(changedOptions(before, optionsOf(draft, 'instance'))).toEqual({});
  const users = [...draft.users, { name: 'bob', typed: 'secret', stored: '' }];
  const changes = changedOptions(before, optionsOf({ ...draft, options: {}, users }, 'instance'));
  expect(changes).toEqual({ password: 'ann:hash\nbob:secret', plain_http: '' });
  expect(optionFlags(changes)).toEqual(['--password=ann', '--password=bob', '--plain-http=false']);
});

test('users that are added to a route join those that it has', () => {
  expect(withStoredUsers({ password: 'bob:new' }, 'ann:hash\nbob:old')).toEqual({ password: 'ann:hash\nbob:new' });
  expect(withStoredUsers({}, 'ann:hash')).toEqual({});
});
