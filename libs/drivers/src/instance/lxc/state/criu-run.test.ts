import { expect, test } from '@jest/globals';
import { cgroupOptions, reasonIn } from './criu-run.js';

const HARMLESS = "(00.1) Error (criu/util.c:1): Can't set RLIMIT_NOFILE\n(00.2) Error (criu/kerndat.c:2): No feature\n";

test.each([
  ['the first error that matters', `${HARMLESS}Warn  (a.c:1): no\n  7: Error (a.c:2): first\nError (b.c:3): Dumping FAILED.\n`, 'first'],
  ['the last one, if none matters', HARMLESS, 'No feature'],
  ['missing without an error', 'Warn  (a.c:1): no\n', undefined],
  ['free of control characters', 'Error (a.c:1): File a\u001b[2Jb\u009b\n', 'File a [2Jb '],
  ['short', `Error (a.c:1): ${'x'.repeat(1000)}\n`, 'x'.repeat(300)],
])('the reason in a log is %s', (_, log, reason) => {
  expect(reasonIn(log)).toBe(reason);
});

test('each hierarchy of cgroups gets its root', () => {
  const roots = ['cpu,cpuacct:/a', 'name=systemd:/a:b', '/c'];
  expect(cgroupOptions('2:cpu,cpuacct:/a\n1:name=systemd:/a:b\n0::/c\n')).toEqual(roots.flatMap((root) => ['--cgroup-root', root]));
});
