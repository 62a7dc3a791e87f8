import { expect, test } from '@jest/globals';
import { matchesPath, unservedRoute } from './unserved.js';

const contract = [
  { method: 'GET', path: '/', feature: 'API versions' },
  { method: 'GET', path: '/1.0/images/aliases/{name...}', feature: 'image aliases' },
  { method: 'POST', path: '/1.0/instances/{name}/backups', feature: 'instance backups' },
];

test.each([
  ['/', '/', true],
  ['/', '/1.0', false],
  ['/1.0/a/{x}', '/1.0/a/b', true],
  ['/1.0/a/{x}', '/1.0/a/', false],
  ['/1.0/a/{x}', '/1.0/a/b/c', false],
  ['/1.0/a/{x...}', '/1.0/a/b/c', true],
  ['/1.0/a/{x...}', '/1.0/a', false],
])('%s matches %s: %s', (pattern, path, matches) => {
  expect(matchesPath(pattern, path)).toBe(matches);
});

test('a part of the contract we do not have names itself, a wrong method is 501, the rest is 404', () => {
  expect(unservedRoute(contract, 'POST', '/1.0/instances/c1/backups?project=x')).toEqual({
    status: 501,
    message: 'Not implemented: instance backups',
  });
  expect(unservedRoute(contract, 'DELETE', '/1.0/instances/c1/backups')).toEqual({ status: 501, message: 'not implemented' });
  expect(unservedRoute(contract, 'GET', '/1.0/nothing')).toEqual({ status: 404, message: 'not found' });
  expect(unservedRoute(contract, 'GET', '/1.0/containers/c1')).toEqual({
    status: 404,
    message: 'not found (removed, use /1.0/instances)',
  });
  expect(unservedRoute(contract, 'TRACE', '/')).toEqual({ status: 404, message: 'Method "TRACE" not found' });
});
