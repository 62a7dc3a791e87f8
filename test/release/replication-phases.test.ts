/** A server falls silent in each phase of an update. The instance must start from the previous copy without waiting for the transfer. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { otherThan, ReplicatedPair, type Server } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(600_000);

let pair: ReplicatedPair;

const large = (path: string): string => pair.sh('web', `head -c 3000000 /dev/urandom >${path}`);
/** Whether rsync is writing a file of this name into a tree of the server. */
const arrives = (server: Server, directory: string, name: string): boolean =>
  pair.trees(server, 'dir').some((tree) => {
    try {
      return readdirSync(join(tree, directory)).some((entry) => entry.startsWith(`.${name}.`));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
      throw error;
    }
  });

/** The file that shows the state of the guest's freezer, on either version of cgroups. */
function freezerOf(server: Server): string {
  const [pid] = readFileSync(join(pair.member(server).dir, 'run/web/init'), 'utf8').split(' ');
  const groups = readFileSync(`/proc/${pid}/cgroup`, 'utf8');
  const legacy = `/sys/fs/cgroup/freezer${/:freezer:(.*)/.exec(groups)?.[1]}/freezer.state`;
  return existsSync(legacy) ? legacy : `/sys/fs/cgroup${/^0::(.*?lxc\.payload[^/\n]*)/m.exec(groups)?.[1]}/cgroup.freeze`;
}

/** Each prepares the guest, and returns how to tell that the update is in the phase. */
const PHASES: Record<string, (source: Server) => () => boolean> = {
  'the pass over the root volume': (source) => {
    large('/root/first');
    return () => arrives(otherThan(source), 'rootfs/root', 'first');
  },
  'the pass over a custom volume': (source) => {
    large('/data/second');
    return () => arrives(otherThan(source), '', 'second');
  },
  'the transfer of a snapshot': (source) => {
    large('/root/third');
    pair.ok('snapshot', 'create', 'web', 'late');
    pair.sh('web', 'rm /root/third');
    return () => arrives(otherThan(source), 'rootfs/root', 'third');
  },
  'the pause of the guest': (source) => {
    const freezer = freezerOf(source);
    return () => /FROZEN|1/.test(readFileSync(freezer, 'utf8'));
  },
};

beforeAll(async () => {
  pair = await ReplicatedPair.start();
  pair.createPool('dir', 'dir');
  await pair.enableHealing(6);
  pair.launchCounter('web', 'dir');
  pair.ok('config', 'set', 'web', 'replication.members=m1,m2', 'replication.interval=1h');
  await pair.untilCurrent('web');
});

afterAll(() => pair.dispose());

test.each(Object.entries(PHASES))('a failover follows a loss during %s', async (phase, prepare) => {
  const source = pair.status('web').location as Server;
  pair.sh('web', `echo ${phase} | tee /root/note >/data/note`);
  pair.ok('replication', 'sync', 'web');
  pair.ok('storage', 'set', 'dir', 'rsync.bwlimit=500');
  const isInPhase = prepare(source);
  const update = pair.member(source).incusInBackground(['replication', 'sync', 'web']);
  await until(isInPhase, 10_000, phase, 1);
  await pair.lose(source, 'frozen daemon');
  await pair.untilRunsOn(otherThan(source), 'web');
  expect(pair.sh('web', 'cat /root/note /data/note')).toBe(`${phase}\n${phase}`);
  await pair.bringBack();
  await update;
  pair.ok('storage', 'unset', 'dir', 'rsync.bwlimit');
  await pair.untilCurrent('web');
  expect([...pair.doubles]).toEqual([]);
});

test('the snapshot whose transfer broke off is whole', () => {
  const server = pair.status('web').location as Server;
  expect(readFileSync(pair.poolPath(server, 'dir', 'containers-snapshots/web/late/rootfs/root/third'))).toHaveLength(3_000_000);
});
