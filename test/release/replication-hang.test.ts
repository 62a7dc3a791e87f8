/** A daemon that hangs while it has paused a guest for an update of its replica. */
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { PAUSE_MS_MAX, TOO_LONG } from '../../apps/incusd/src/protection/replication/sending/guest-pauses.js';
import { ReplicatedPair } from '../fixtures/replicated-pair.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(600_000);

/** With the patience of `until`, this is still less than the five minutes for which a slow guest is left alone. */
const WAIT_MS = 40_000;
const ATTEMPTS_MAX = 4;
/** From the freeze of the guest to the start of the transfer, on a quiet host. */
const TRANSFER_START_MS = 100;
let pair: ReplicatedPair;

beforeAll(async () => {
  pair = await ReplicatedPair.start();
  pair.createPool('dir', 'dir');
  pair.ok('launch', 'bb', 'busy', '--storage', 'dir', '--target', 'm1');
});
afterAll(() => pair.dispose());

/** @returns When the daemon went on, by `Date.now`. */
async function hangDuringPause(): Promise<number> {
  const { pid } = pair.member('m1');
  await until(() => pair.isActiveOn('m1', 'busy'), WAIT_MS, 'the end of the last pause', 1);
  await until(() => !pair.isActiveOn('m1', 'busy'), WAIT_MS, 'the next pause', 1);
  await delay(TRANSFER_START_MS);
  process.kill(pid, 'SIGSTOP');
  await delay(PAUSE_MS_MAX + 1000);
  process.kill(pid, 'SIGCONT');
  return Date.now();
}

test('the replica is updated again soon after the hang', async () => {
  // A file that keeps changing is copied during the pause.
  pair.sh('busy', 'yes | head -c 100000000 >/root/big; (while usleep 5000; do echo >>/root/big; done) >/root/errors 2>&1 &');
  pair.ok('config', 'set', 'busy', 'replication.members=m2', 'replication.interval=4s');
  const takenMs = (): number => Date.parse(pair.status('busy').copies[0]?.taken_at ?? '');
  await until(() => takenMs() > 0, WAIT_MS, 'the first update', SLOW_POLL_MS);
  // A hang between the freeze and the start of the transfer fails no update.
  for (let attempt = 0; attempt < ATTEMPTS_MAX && !pair.member('m1').log.includes(TOO_LONG); attempt++) {
    const resumedMs = await hangDuringPause();
    await until(() => takenMs() > resumedMs, WAIT_MS, 'an update after the hang', SLOW_POLL_MS);
  }
  expect(pair.member('m1').log).toContain(TOO_LONG);
});
