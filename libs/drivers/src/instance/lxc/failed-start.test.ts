import { expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { isLaneFault } from '../../host/lanes/lane.js';
import { withFailedCleanup } from './failed-start.js';

const late = new Fault('internal', 'The container did not start within 60 s');

test('a failed cleanup does not hide why the start failed', () => {
  expect(withFailedCleanup(late, new Fault('internal', 'Unable to kill the monitor of the container'))).toMatchObject({
    kind: 'internal',
    message: 'The container did not start within 60 s. The cleanup failed too: Unable to kill the monitor of the container',
  });
});

test('a cleanup that met a stalled pool is still known as that', () => {
  const fault = withFailedCleanup(late, new Fault('unavailable', 'The pool does not answer', { lane: 'default' }));
  expect([fault.kind, isLaneFault(fault)]).toEqual(['unavailable', true]);
});

test('neither error shows a path of the host', () => {
  const full = Object.assign(new Error("ENOSPC: no space left on device, open '/run/incus/c1/record'"), { syscall: 'open' });
  expect(withFailedCleanup(full, full).message).toBe(
    'ENOSPC: no space left on device. The cleanup failed too: ENOSPC: no space left on device',
  );
});
