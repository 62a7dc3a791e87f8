/** Runs commands while one member has a wrong time, as after a boot with a bad hardware clock. */
import { join } from 'node:path';
import { ROOT } from '../harness/root.js';
import type { Seeded } from '../simulation/seeded.js';
import type { OperatedCluster } from './cluster.js';
import { untilIdle } from './disturb.js';
import type { ClockJump } from './script.js';

export const chooseClockJump = (random: Seeded, members: readonly string[]): ClockJump => ({
  member: random.pick(members),
  days: random.pick([-730, -2, 2, 730]),
});

/** The model notices a lost snapshot. @throws Error if audit records are lost */
export async function duringClockJump<T>(
  cluster: OperatedCluster,
  { member, days }: ClockJump,
  members: readonly string[],
  work: () => Promise<T>,
): Promise<T> {
  const daemon = cluster.daemon(member);
  const restart = async (environment: Readonly<Record<string, string>>): Promise<void> => {
    await daemon.stop();
    daemon.environment = environment;
    await daemon.launch();
    await untilIdle(cluster, members);
  };
  const oldestAuditRecord = async (): Promise<number | undefined> =>
    (await cluster.api(member).get<{ id: number }[]>('/1.0/x-audit?after=0&limit=1'))[0]?.id;
  const [{ environment }, oldest] = [daemon, await oldestAuditRecord()];
  const NODE_OPTIONS = `--require ${join(ROOT, 'test/operator/shifted-clock.cjs')}`;
  await restart({ ...environment, NODE_OPTIONS, INCUS_TEST_CLOCK_DAYS: String(days) });
  const result = await work();
  await restart(environment);
  if (oldest !== undefined && (await oldestAuditRecord()) !== oldest) throw new Error('the wrong clock has pruned the audit log');
  return result;
}
