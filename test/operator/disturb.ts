/** Kills or silences a member while commands run. */
import { setTimeout as pause } from 'node:timers/promises';
import { until } from '../fixtures/until.js';
import type { OperatedCluster } from './cluster.js';
import type { Disturbance } from './script.js';

const RETURN_MS = 20_000;

export async function disturb(
  cluster: OperatedCluster,
  { signal, member, afterMs }: Disturbance,
  commands: Promise<unknown>,
): Promise<void> {
  const daemon = cluster.daemon(member);
  await pause(afterMs);
  if (signal === 'SIGKILL') {
    await daemon.crash();
    await daemon.launch();
    return;
  }
  process.kill(daemon.pid, 'SIGSTOP');
  await commands.finally(() => process.kill(daemon.pid, 'SIGCONT'));
}

/** Waits until the members see each other and run no operation, so that an unknown outcome is decided. */
export async function untilIdle(cluster: OperatedCluster, members: readonly string[]): Promise<void> {
  const isIdle = async (member: string): Promise<boolean> => {
    const api = cluster.api(member);
    const peers = await api.get<{ message: string }[]>('/1.0/cluster/members?recursion=1');
    const { running = [] } = await api.get<{ running?: { class: string }[] }>('/1.0/operations?recursion=1&all-projects=true');
    return peers.every(({ message }) => !/heartbeat|as seen from/i.test(message)) && running.every((one) => one.class === 'token');
  };
  for (const member of members)
    await until(() => isIdle(member).catch(() => false), RETURN_MS, `${member} to see all members and to end its operations`, 100);
}
