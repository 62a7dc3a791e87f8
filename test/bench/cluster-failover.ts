import { setTimeout as pause } from 'node:timers/promises';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import { until } from '../fixtures/until.js';
import type { DaemonGroup } from '../harness/daemons/daemon-group.js';
import { leaderAndFollower } from './cluster-load.js';

/** `cut`: the leader's machine is there, and nobody hears it. */
export type FailoverKind = 'kill' | 'stop' | 'cut';

const ANSWER_MS = 1000;
const GIVE_UP_MS = 120_000;
const PAUSE_MS = 250;

/**
 * Milliseconds from the leader's end to a client's first acknowledged write through another member; infinite where there is none
 * in two minutes. The cluster is whole again afterwards.
 */
export async function clientSeesFailover(group: DaemonGroup, kind: FailoverKind): Promise<number> {
  await whole(group);
  const { leader, follower } = await leaderAndFollower(group);
  const { api } = follower.daemon;
  await api.call('POST', '/1.0/profiles', { body: { name: 'failover' } });
  const write = async (count: number, timeoutMs: number): Promise<boolean> => {
    const body = { description: `${count}`, config: {}, devices: {} };
    return (await api.call('PUT', '/1.0/profiles/failover', { body, timeoutMs }).catch(() => undefined))?.status === 200;
  };
  await until(() => write(0, ANSWER_MS), GIVE_UP_MS, 'a write before');
  if (kind === 'kill') await leader.daemon.end('SIGKILL');
  else if (kind === 'stop') leader.daemon.pause();
  else {
    for (const other of group.members) {
      if (other === leader) continue;
      group.lan.cut(leader.at, other.at);
      group.lan.cut(other.at, leader.at);
    }
  }
  const took = await untilOneSucceeds((count) => write(count, GIVE_UP_MS));
  if (kind === 'kill') await group.restart(leader.at);
  else if (kind === 'stop') leader.daemon.resume();
  else group.lan.heal();
  return took;
}

/** Clients that wait for their answer, and others that come anew: whichever a daemon serves first. */
async function untilOneSucceeds(attempt: (count: number) => Promise<boolean>): Promise<number> {
  const begun = performance.now();
  let took = Number.POSITIVE_INFINITY;
  for (let count = 1; took === Number.POSITIVE_INFINITY && performance.now() - begun < GIVE_UP_MS; count++) {
    void attempt(count).then((isDone) => {
      if (isDone) took = Math.min(took, performance.now() - begun);
    });
    await pause(PAUSE_MS);
  }
  return took;
}

/** Milliseconds from the end of a member to its being told as offline. */
export async function timeToOffline(group: DaemonGroup): Promise<number> {
  await whole(group);
  const { leader, follower } = await leaderAndFollower(group);
  const begun = performance.now();
  await follower.daemon.end('SIGKILL');
  const isOffline = async (): Promise<boolean> => {
    const members = await leader.daemon.api.get<ClusterMember[]>('/1.0/cluster/members?recursion=1', ANSWER_MS).catch(() => []);
    return members.some(({ server_name, status }) => server_name === follower.name && status === 'Offline');
  };
  await until(isOffline, GIVE_UP_MS, 'a member to be offline');
  const took = performance.now() - begun;
  await group.restart(follower.at);
  return took;
}

/** Everybody is online for everybody, and as many vote as should. */
async function whole(group: DaemonGroup): Promise<void> {
  const isWhole = async (): Promise<boolean> => {
    const views = await Promise.all(
      group.members.map(({ daemon }) => daemon.api.get<ClusterMember[]>('/1.0/cluster/members?recursion=1', ANSWER_MS).catch(() => [])),
    );
    return views.every(
      (members) =>
        members.length === group.members.length && members.every(({ status, roles }) => status === 'Online' && roles.includes('database')),
    );
  };
  await until(isWhole, GIVE_UP_MS, 'a whole cluster');
}
