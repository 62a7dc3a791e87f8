/** Kills or silences a member, or stalls a disk, while commands run. */
import { setTimeout as pause } from 'node:timers/promises';
import { until } from '../fixtures/until.js';
import type { OperatedCluster } from './cluster.js';
import type { Stall } from './disks.js';
import type { Disturbance } from './script.js';
import { COMMAND_MS } from './clients.js';

const RETURN_MS = 20_000;

export async function disturb(cluster: OperatedCluster, disturbance: Disturbance, commands: Promise<unknown>): Promise<void> {
  await pause(disturbance.afterMs);
  if ('disk' in disturbance) return stall(cluster, disturbance);
  const daemon = cluster.daemon(disturbance.member);
  if (disturbance.signal === 'SIGKILL') {
    await daemon.crash();
    await daemon.launch();
    return;
  }
  process.kill(daemon.pid, 'SIGSTOP');
  await commands.finally(() => process.kill(daemon.pid, 'SIGCONT'));
}

/** @throws Error if a stalled pool keeps its member from answering */
async function stall(cluster: OperatedCluster, { disk: kind, member, forMs }: Stall): Promise<void> {
  const disk = cluster.disks?.of(kind, member);
  if (disk === undefined) throw new Error('the cluster has no disks that can stall');
  disk.stall();
  try {
    await pause(forMs);
    if (kind === 'system disk') return;
    const listed = cluster.api(member).get('/1.0/instances?recursion=2&all-projects=true');
    if ((await Promise.race([listed, pause(RETURN_MS, undefined, { ref: false })])) === undefined)
      throw new Error(`${member} does not list its instances during the stall`);
  } finally {
    disk.resume();
  }
}

/** Plays the host of a member that a command reboots. */
export async function bootAfterShutdown(cluster: OperatedCluster, member: string, command: Promise<unknown>): Promise<void> {
  const daemon = cluster.daemon(member);
  let hasEnded = false;
  void command.then(() => (hasEnded = true));
  await until(() => hasEnded || !daemon.isRunning, 2 * COMMAND_MS, `${member} to shut down`, 100);
  if (!daemon.isRunning) await daemon.launch();
}

/** Waits until the members see each other and run no operation, so that an unknown outcome is decided. */
export async function untilIdle(cluster: OperatedCluster, members: readonly string[]): Promise<void> {
  const isIdle = async (member: string): Promise<boolean> => {
    const api = cluster.api(member);
    const peers = await api.get<{ message: string }[]>('/1.0/cluster/members?recursion=1');
    const { running = [] } = await api.get<{ running?: { class: string }[] }>('/1.0/operations?recursion=1&all-projects=true');
    return (
      peers.every(({ message }) => !/heartbeat|as seen from|stall|answer/i.test(message)) && running.every((one) => one.class === 'token')
    );
  };
  for (const member of members)
    await until(() => isIdle(member).catch(() => false), RETURN_MS, `${member} to see all members and to end its operations`, 100);
}
