import { expect, test } from '@jest/globals';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type ApplicationUser, resolveUser } from './application-user.js';

const accounts = {
  passwd: '# comment\nroot:x:0:0::/root:/bin/sh\nweb:x:1000:100::/home/web:/bin/sh\n',
  group: 'root:x:0:\nlogs:x:4:other,web\naudio:x:29:\n',
};
const image = { uid: 0, gid: 0, groups: [10], environment: { HOME: '/root' } };

test.each<[ConfigMap, ApplicationUser]>([
  [
    { 'oci.user': 'web', 'oci.uid': '7' },
    { uid: 1000, gid: 100, groups: [100, 4], home: '/home/web' },
  ],
  [{ 'oci.user': '1000' }, { uid: 1000, gid: 100, groups: [100, 4], home: '/home/web' }],
  [
    { 'oci.user': 'web:audio', 'oci.groups': '5' },
    { uid: 1000, gid: 29, groups: [29, 5], home: '/home/web' },
  ],
  [{ 'oci.user': '42' }, { uid: 42, gid: 0, groups: [0], home: '/' }],
  [
    { 'oci.user': '42:43', 'environment.HOME': '/data' },
    { uid: 42, gid: 43, groups: [43] },
  ],
  [{ 'oci.groups': 'audio' }, { uid: 0, gid: 0, groups: [10, 29] }],
])('%j gives the IDs that Docker gives', (config, user) => expect(resolveUser(config, image, accounts)).toEqual(user));

test('a HOME that the image sets stays for every user', () =>
  expect(resolveUser({ 'oci.user': '42' }, { ...image, hasOwnHome: true }, accounts)).not.toHaveProperty('home'));

test('an unknown name is refused with its key', () => {
  expect(() => resolveUser({ 'oci.user': 'db' }, image, accounts)).toThrow('User "db" of oci.user');
  expect(() => resolveUser({ 'oci.groups': 'db' }, image, accounts)).toThrow('Group "db" of oci.groups');
});
