/**
 * Restriction: a forced stop ends every process. Attempt: the guest freezes one in a cgroup of its own, as `docker pause` does.
 * Seen: the process, after the stop. The control is that the host sees it frozen before.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as deadline } from 'node:timers/promises';
import { until } from '../../fixtures/until.js';
import { Guest } from '../guest.js';
import { cgroupOf, hasCgroup2, hostPidOf, statusOf, unlessEnded } from '../processes.js';
import { resultOfOne, type Trial } from '../row.js';

const ID = 'stop/frozen-child-group';
/** A stop that is held up by the frozen process never ends. */
const STOP_MS = 60_000;

const FREEZERS = {
  v1: { mount: '-t cgroup -o freezer', file: 'freezer.state', frozen: 'FROZEN', thawed: 'THAWED', state: ['freezer.state', 'FROZEN'] },
  v2: { mount: '-t cgroup2', file: 'cgroup.freeze', frozen: '1', thawed: '0', state: ['cgroup.events', 'frozen 1'] },
} as const;

export const FORCED_STOP: Trial = {
  name: 'a forced stop',
  rows: [{ id: ID }],
  async play(bed) {
    const { mount, file, frozen, thawed, state } = hasCgroup2() ? FREEZERS.v2 : FREEZERS.v1;
    const guest = await Guest.launch(bed);
    await guest.resume();
    await guest.run(
      `mount ${mount} none /mnt; mkdir /mnt/child
      sleep 86400 &
      echo $! >/witness/sleeper; echo $! >/mnt/child/cgroup.procs; echo ${frozen} >/mnt/child/${file}`,
      'init',
    );
    const sleeper = hostPidOf(guest.pid, Number(guest.witness.read('sleeper')));
    const group = cgroupOf(sleeper, 'freezer');
    await until(() => readFileSync(join(group, state[0]), 'utf8').includes(state[1]), 10_000, 'the process to be frozen');

    const stopped = Promise.allSettled([guest.stop()]);
    await Promise.race([stopped, deadline(STOP_MS, undefined, { ref: false })]);
    const survives = unlessEnded(() => !statusOf(sleeper, 'State').startsWith('Z')) ?? false;
    if (survives && existsSync(group)) writeFileSync(join(group, file), thawed);
    const [stop] = await stopped;
    if (stop.status === 'rejected' && !survives) throw stop.reason;
    await until(async () => (await guest.incus.instances.state(guest.name)).status === 'Stopped', 10_000, 'the container to stop');
    return { [ID]: resultOfOne({ control: true, restricted: survives }) };
  },
};
