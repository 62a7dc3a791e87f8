/** Compares what a member reports with what happens on the hosts. Each `require…` throws an error that names the difference. */
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { Protection } from '@incus/api/cluster/protection.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceReplication } from '@incus/api/instances/replication.js';
import { DATABASE, GUESTS } from './guests.js';
import type { Host } from './host.js';
import type { Site } from './site.js';

const replicationOf = (asked: Host, guest: string): Promise<InstanceReplication> => asked.api.get(`/1.0/x-replication/${guest}`);

/** The findings of `incus cluster health`, each as its check and its member. */
export async function findingsOf(asked: Host): Promise<string[]> {
  const { findings } = await asked.api.get<HealthReport>('/1.0/x-health');
  return findings.map(({ check, member }) => `${check} ${member}`);
}

/** @param mayBeUnknown A member that cannot reach a guest's server may list it with an error. */
export async function requireTrueList(site: Site, asked: Host, mayBeUnknown: boolean): Promise<void> {
  for (const { name, status, location } of await asked.api.get<Instance[]>('/1.0/instances?recursion=1')) {
    if (status === 'Error' && mayBeUnknown) continue;
    const actual = site.running(name)[0]?.name;
    if (actual !== (status === 'Running' ? location : undefined))
      throw new Error(`${asked.name} lists ${name} as ${status} on ${location}, but it runs on ${actual ?? 'no server'}`);
  }
}

export async function requireAllOnline(site: Site): Promise<void> {
  for (const { name, api } of site.hosts)
    for (const { server_name, message } of await api.get<{ server_name: string; message: string }[]>('/1.0/cluster/members?recursion=1'))
      if (message !== 'Fully operational') throw new Error(`${name} says of ${server_name}: ${message}`);
}

export async function requireCurrentReplicas(site: Site): Promise<void> {
  for (const guest of GUESTS) {
    const { copies } = await replicationOf(site.hosts[0], guest);
    if (copies.filter(({ status }) => status === 'current').length < site.servers.length - 1)
      throw new Error(`${guest} lacks a current replica: ${JSON.stringify(copies)}`);
  }
}

export async function requireFailovers(site: Site, areAutomatic: boolean): Promise<void> {
  for (const { name, failover } of await site.hosts[0].api.get<Protection[]>('/1.0/x-protection'))
    if ((failover.status === 'automatic') !== areAutomatic)
      throw new Error(`the failover of ${name} is ${failover.status}: ${failover.reason}`);
}

/** @param sinceMs Of `Date.now`. */
export async function requireReplicasNewerThan(site: Site, sinceMs: number): Promise<void> {
  for (const { member, taken_at, error } of (await replicationOf(site.hosts[0], DATABASE)).copies)
    if (!(Date.parse(taken_at ?? '') > sinceMs)) throw new Error(`the replica on ${member} is not updated: ${error}`);
}

/** @param sinceMs Of `Date.now`. */
export async function requireReportedLoss(site: Site, sinceMs: number, lostS: number): Promise<void> {
  const { last_failover: failover } = await replicationOf(site.hosts[0], DATABASE);
  const lost = `the writes of ${lostS.toFixed(1)} s are lost`;
  if (failover === null || Date.parse(failover.at) < sinceMs) throw new Error(`${lost}, and no failover is reported`);
  if (failover.lost_seconds < Math.floor(lostS)) throw new Error(`${lost}, and at most ${failover.lost_seconds} s are reported`);
  if (failover.snapshot === '') throw new Error(`${lost}, and no snapshot has them`);
}
