import { expect, test } from '@jest/globals';
import { socketUsers } from './socket-users.js';

const GROUPS = 'root:x:0:\nlxd:x:107:alice,bob\nincus-admin:x:996:bob\nincus:x:995:carol\n';

test('users who would lose access to the socket are named', () => {
  const [lxd] = socketUsers('lxd', GROUPS);
  expect(lxd?.advice).toBe('Add its users afterwards, with "usermod -aG incus-admin alice"');
  expect(socketUsers('incus', GROUPS)[0]?.what).toBe('has no restricted access here, for carol');
  expect(socketUsers('lxd', 'lxd:x:107:\n')).toEqual([]);
});
