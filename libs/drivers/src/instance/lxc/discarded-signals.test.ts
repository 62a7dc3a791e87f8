import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { expect, test } from '@jest/globals';
import { wouldDiscard } from './discarded-signals.js';

const BLOCK = 'sigprocmask(SIG_BLOCK, POSIX::SigSet->new(SIGTERM))';
const WAIT = `syscall(${process.arch === 'arm64' ? 137 : 128}, $set = pack("Q", 1 << 14), 0, 0, 8)`;

test.each([
  ['handles it', '$SIG{TERM} = sub {}', 'sleep'],
  ['blocks it', BLOCK, 'sleep'],
  ['waits for it, as tini does', BLOCK, WAIT],
])('a signal is not lost on a process that %s', async (_title, setup, wait) => {
  const child = spawn('perl', ['-MPOSIX', '-e', `${setup}; syswrite STDOUT, "up"; ${wait}`]);
  try {
    await once(child.stdout, 'data');
    expect(await wouldDiscard(child.pid!, constants.signals.SIGTERM)).toBe(false);
  } finally {
    child.kill('SIGKILL');
  }
});
