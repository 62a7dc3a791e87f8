/** Backups, restores, evacuations and failovers. They prove what the status has said. */
import assert from 'node:assert/strict';
import { messageOf } from '@incus/base/fault.js';
import { powerOff } from '../../fixtures/fence.js';
import { disturb, untilIdle } from '../disturb.js';
import { MEMBERS, REPOSITORY } from '../world.js';
import type { ProtectedStack, ProtectedSteps } from './protected-stack.js';
import { instanceOf, withNextRelease } from './stack-file.js';

const FAILOVER_MS = 30_000;
const KILL_MS = [100, 300, 600, 1_000, 1_500, 2_500, 4_000];

const syncReplicas = (stack: ProtectedStack): Promise<string> =>
  stack.incus(...stack.file.map((one) => `replication sync ${instanceOf(one)}`));

async function cutPower(stack: ProtectedStack): Promise<void> {
  const { cluster, member: lost } = stack;
  stack.via = stack.otherMember;
  stack.script.push(`# the power of ${lost} is cut`);
  await powerOff(cluster.daemon(lost));
  await stack.eventually(
    'the failover',
    async () => {
      await stack.requireRunning();
      assert.notEqual(stack.member, lost);
    },
    FAILOVER_MS,
  );
  await cluster.daemon(lost).launch();
  await untilRecovered(stack);
}

async function untilRecovered(stack: ProtectedStack): Promise<void> {
  const untilNo = (rows: string): Promise<void> =>
    stack.eventually(`no ${rows}`, async () => assert.equal(await stack.cluster.count(stack.via, rows), 0), FAILOVER_MS);
  await untilNo('workflows');
  await untilIdle(stack.cluster, MEMBERS);
  await untilNo("replicas WHERE state <> 'copy'");
}

/** Kills a daemon, and starts it again. The command may fail. A slow start leads to a failover, so the replicas get all data first. */
async function killDuring(stack: ProtectedStack, command: () => Promise<unknown>): Promise<void> {
  const { random } = stack;
  await syncReplicas(stack);
  const kill = {
    member: random.pick([stack.member, stack.via, stack.otherMember]),
    signal: 'SIGKILL',
    afterMs: random.pick(KILL_MS),
  } as const;
  stack.script.push(`# ${kill.member} is killed after ${kill.afterMs} ms`);
  const ended = command().catch((error: unknown) => stack.script.push(`  ${messageOf(error)}`));
  await Promise.all([disturb(stack.cluster, kill, ended), ended]);
  await untilRecovered(stack);
}

/** The stack must run one of the two versions by itself, and take the update afterwards. */
async function killDuringUpdate(stack: ProtectedStack): Promise<void> {
  const [former, newer] = [stack.file, withNextRelease(stack.file)];
  await killDuring(stack, () => stack.apply(newer));
  const runs = (file: typeof former): Promise<unknown> => {
    stack.content = { ...stack.content, file };
    return stack.requireRunning();
  };
  await stack.eventually('one version to run', () => runs(former).catch(() => runs(newer)));
  await stack.apply(newer);
}

/** The backup may be from before any number of steps. Volumes that it lacks keep their data. */
async function restoreInPlace(stack: ProtectedStack): Promise<void> {
  const { data } = stack.backup ?? (await stack.backUp());
  stack.checkContent();
  await stack.incus(`backup restore ${REPOSITORY} --stack shop --in-place --restart`);
  await stack.apply();
  stack.content = { ...stack.content, data: { ...stack.content.data, ...data } };
}

export const EVENT_STEPS: ProtectedSteps = {
  'back a stack up': [2, (stack) => stack.backUp()],
  'prune the backups of a stack': [1, (stack) => stack.incus(`backup prune ${REPOSITORY}`)],
  'restore a stack in place': [2, restoreInPlace],
  'restore a deleted stack': [
    1,
    async (stack) => {
      await stack.backUp();
      await stack.incus('stack down shop --volumes --yes', `backup restore ${REPOSITORY} --stack shop --start`);
    },
  ],
  'protect a stack between a snapshot and its restore': [
    2,
    async (stack) => {
      const name = stack.anyInstance;
      assert.match(await stack.incus('protection disable shop'), /replica/i);
      await stack.incus(`snapshot create ${name} early`);
      await stack.protect();
      await stack.incus(`snapshot restore ${name} early`, `snapshot delete ${name} early`);
    },
  ],
  'evacuate the member of a stack': [
    2,
    async (stack) => {
      const { member } = stack;
      await stack.incus(`cluster evacuate ${member} --force`);
      await stack.requireRunning();
      stack.checkContent();
      await stack.incus(`cluster restore ${member} --force`);
    },
  ],
  'fail a stack over by hand': [3, (stack) => stack.incus(`replication failover ${stack.anyInstance}`)],
  'kill a member during an update': [1, killDuringUpdate],
  'kill a member during a move': [1, (stack) => killDuring(stack, () => stack.incus(`stack move shop --target ${stack.otherMember}`))],
  'cut the power of a stack': [1, (stack) => syncReplicas(stack).then(() => cutPower(stack))],
  'cut the power right after an update': [
    0.5,
    async (stack) => {
      await syncReplicas(stack);
      await stack.updateImage('stack update shop');
      await cutPower(stack);
      // The replicas may be from before the update.
      await stack.incus('stack update shop');
    },
  ],
};
