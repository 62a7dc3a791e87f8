import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { HEAP_FLAGS } from './heap-flags.js';

/**
 * Holds as many objects as a daemon, collects as an idle one does, and prints how many full collections 256 MiB of buffers cause.
 * V8 frees buffers on a thread that lags by any amount on a busy host. Here it frees them at once, and 8 MiB stand for a usual lag.
 */
const TRANSFER = `
import { Session } from 'node:inspector/promises';
import { setImmediate as turn } from 'node:timers/promises';
import { GCProfiler, setFlagsFromString } from 'node:v8';

for (const flag of process.argv.slice(1)) setFlagsFromString(flag);
globalThis.live = Array.from({ length: 500_000 }, (_, id) => ({ id, name: 'c' + id, devices: [] }));
const session = new Session();
session.connect();
await session.post('HeapProfiler.collectGarbage');
await turn();
session.disconnect();

const profiler = new GCProfiler();
profiler.start();
globalThis.lag = Array.from({ length: 128 }, () => Buffer.allocUnsafeSlow(64 * 1024));
for (let chunk = 0; chunk < 4096; chunk++) await turn(Buffer.allocUnsafeSlow(64 * 1024));
console.log(profiler.stop().statistics.filter(({ gcType }) => gcType === 'MarkSweepCompact').length);`;

test('a transfer after an idle time causes at most one full collection for each 128 MiB', async () => {
  const flags = ['--max-semi-space-size=4', '--no-memory-reducer', '--no-concurrent-array-buffer-sweeping'];
  const options = [...flags, '--input-type=module', '--eval', TRANSFER];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [...options, '--', ...HEAP_FLAGS]);
  // V8 complains there about a flag that it no longer has.
  expect(stderr).toBe('');
  expect(Number.parseInt(stdout, 10)).toBeLessThanOrEqual(2);
}, 60_000);
