import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { FEATURES } from '../../daemon/daemon.module.js';
import { servedRoutes, unnamed } from '../http/served-routes.js';
import { INTERNAL_CALLS, internalRequest } from './internal-calls.js';

const SOURCES = join(import.meta.dirname, '../..');
const BETWEEN_MEMBERS = '/internal/cluster/';
/** Lists addresses whose callers may lose their rights; it is below this directory. */
const ALSO_NAMES_THEM = 'core/access/tls-connections.ts';

test('controllers serve the calls of the table, and no others between members', () => {
  const served = servedRoutes(FEATURES).filter((route) => route.includes(BETWEEN_MEMBERS));
  expect(served.sort()).toEqual(
    Object.values(INTERNAL_CALLS)
      .map(({ method, path }) => `${method} ${unnamed(path)}`)
      .sort(),
  );
});

test('nothing else names a path between members', () => {
  const files = readdirSync(SOURCES, { recursive: true, encoding: 'utf8' }).filter((file) => /(?<![.]test)[.]ts$/.test(file));
  const naming = files.filter((file) => readFileSync(join(SOURCES, file), 'utf8').includes(BETWEEN_MEMBERS));
  expect(naming.sort()).toEqual([ALSO_NAMES_THEM, 'core/member/internal-calls.ts']);
});

test('a request has its parameters in the path, or a body', () => {
  expect(internalRequest('removeRaftNode', { address: '[::1]:8443' })).toEqual({
    method: 'DELETE',
    path: '/internal/cluster/raft-node/%5B%3A%3A1%5D%3A8443',
    isRepeatable: false,
  });
  expect(internalRequest('converge', { kind: 'network', id: 3 })).toEqual({
    method: 'POST',
    path: '/internal/cluster/converge',
    body: { kind: 'network', id: 3 },
    isRepeatable: true,
  });
});
