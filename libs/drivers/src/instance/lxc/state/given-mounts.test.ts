import { expect, test } from '@jest/globals';
import { mountPointsIn, sourcesIn } from './given-mounts.js';

test('the given mounts are the bind mounts of a start, and the usual device nodes', () => {
  const sources = sourcesIn(String.raw`lxc.uts.name = a b none bind
lxc.mount.entry = /host/first data none bind,create=dir 0 0
lxc.mount.entry = /host/second data none ro,rbind 0 0
lxc.mount.entry = /host/a\040b mnt/c\134040d none bind 0 0
lxc.mount.entry = shm dev/shm tmpfs nosuid,unbindable 0 0
`);
  expect([...sources].filter(([point, source]) => point !== source)).toEqual([
    ['/data', '/host/second'],
    [String.raw`/mnt/c\040d`, '/host/a b'],
  ]);
  expect(sources.get('/dev/null')).toBe('/dev/null');
});

test('mount points are unescaped, and a covered one is listed twice', () => {
  const points = ['/', String.raw`/a\040b\012ü`, '/data', '/data'];
  const mountinfo = points.map((point, id) => `${id} 1 0:5 /root ${point} rw master:1 - tmpfs none rw\n`).join('');
  expect(mountPointsIn(mountinfo)).toEqual(['/', '/a b\nü', '/data', '/data']);
});
