/**
 * Claim: whatever happens to its member, a container on Ceph never has two writers, loses no acknowledged write, and runs again.
 * Method: it appends a checksummed sequence to its volume, and reports each flushed record to a directory of the host.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { type CephMember, CephMembers } from '../fixtures/ceph-members.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(400_000);

const WRITER = `#!/bin/sh
sync -f /root
run=$(cat /proc/sys/kernel/random/uuid)
n=$(tail -n 1 /root/records | cut -d' ' -f1)
while n=$((n + 1)); do
  if echo "$n $run $(echo "$n $run" | md5sum | cut -c1-32)" >>/root/records && sync /root/records
  then echo "$n $run" >>/reports/$(hostname)
  else echo "$run" >>/reports/$(hostname).failed; exec sleep 9999; fi
  sleep 0.3
done
`;

const reports = mkdtempSync(join(tmpdir(), 'incus-ts-reports-'));
let cluster: CephMembers;
const incus = (words: string, ...more: readonly string[]): string => cluster.incus(words, ...more);
const lines = (name: string): string[] =>
  existsSync(join(reports, name)) ? readFileSync(join(reports, name), 'utf8').split('\n').filter(Boolean) : [];
/** The runs of the writer, in the order in which they took turns. */
const turnsIn = (records: readonly string[]): string[] =>
  records.map((line) => line.split(' ')[1] ?? '').filter((run, index, all) => run !== all[index - 1]);
const hasLease = (): boolean => incus('admin sql global', 'SELECT name FROM nodes JOIN nodes_leases ON node_id = nodes.id').includes('m2');
const signal = (name: string, pids: readonly number[]): void => void spawnSync('kill', [`-${name}`, ...pids.map(String)]);

/** Those in the network namespace of a process. */
function processesWith(pid: number): number[] {
  return execFileSync('pgrep', ['--ns', String(pid), '--nslist', 'net'], { encoding: 'utf8' })
    .trim()
    .split('\n')
    .map(Number);
}

interface Victim extends CephMember {
  readonly instance: string;
  readonly guest: readonly number[];
  readonly host: readonly number[];
}

interface Fault {
  readonly begin: (victim: Victim) => Promise<void> | void;
  readonly end: (victim: Victim) => Promise<void> | void;
}

const FAULTS: Readonly<Record<string, Fault>> = {
  frozen: {
    begin: ({ guest, host }) => signal('STOP', [...guest, ...host]),
    end: async ({ instance, guest, host, clients }) => {
      // The worst order: the guest writes before anything on its host knows.
      signal('CONT', [...clients.pids, ...guest]);
      await until(() => lines(`${instance}.failed`).length > 0, 20_000, 'the former writer to be refused');
      signal('CONT', host);
    },
  },
  'cut off from the cluster': {
    begin: ({ at }) => {
      for (const other of cluster.members.filter((one) => one.at !== at)) {
        cluster.lan.cut(at, other.at);
        cluster.lan.cut(other.at, at);
      }
    },
    end: () => cluster.lan.heal(),
  },
  'cut off from Ceph': {
    begin: ({ at }) => cluster.lan.cut(cluster.cephAt, at),
    end: () => cluster.lan.heal(),
  },
  killed: {
    begin: ({ guest, host }) => signal('KILL', [...guest, ...host]),
    end: async ({ daemon, clients }) => {
      await daemon.crash();
      clients.dispose();
      await daemon.launch();
    },
  },
};

beforeAll(async () => {
  chmodSync(reports, 0o777);
  cluster = await CephMembers.start(3);
  incus(`profile device add default reports disk source=${reports} path=/reports source.shared=true`);
  incus('profile set default cluster.evacuate=migrate');
  incus('config set cluster.offline_threshold=11 cluster.healing_threshold=11');
});

afterAll(async () => {
  cluster.lan.heal();
  for (const { daemon } of cluster.members) if (daemon.isRunning) signal('CONT', processesWith(daemon.pid));
  cluster.member(0).daemon.incus(['stop', '--all', '--force']);
  await cluster.dispose();
  rmSync(reports, { recursive: true });
});

test.each(Object.entries(FAULTS).map(([name, fault], index) => [name, fault, `c${index}`] as const))(
  'a member is %s, and returns',
  async (name, fault, instance) => {
    const member = cluster.member(2);
    const push = (path: string, input: string): string =>
      cluster.member(0).daemon.ok(['file', 'push', '-', `${instance}${path}`, '--mode=0755'], { input });
    incus(`init busybox ${instance} --target m2`);
    push('/root/writer', WRITER);
    push('/etc/inittab', '::once:/root/writer\n');
    incus(`start ${instance}`);
    await until(() => lines(instance).length > 2, 20_000, 'the first records');
    await until(hasLease, 20_000, 'the lease of the member');
    const { pid } = JSON.parse(incus(`query /1.0/instances/${instance}/state`)) as { readonly pid: number };
    const victim = { ...member, instance, guest: processesWith(pid), host: processesWith(member.daemon.pid) };
    const { addresses } = member.clients;

    const began = performance.now();
    await fault.begin(victim);
    await until(() => turnsIn(lines(instance)).length > 1, 30_000, 'the container to write on a different member');
    console.log(`${name}: writes again after ${Math.round((performance.now() - began) / 1000)} s`);
    if (name !== 'cut off from the cluster') expect(await cluster.ceph.blocklist()).toEqual(addresses);
    await fault.end(victim);
    const hasLetGo = async (): Promise<boolean> => member.clients.devices.length === 0 && (await cluster.ceph.blocklist()).length === 0;
    await until(hasLetGo, 30_000, 'the member to let go, and to leave the blocklist', 500);

    const acknowledged = lines(instance);
    const stored = incus(`exec ${instance} -- cat /root/records`).split('\n');
    const checksum = (text: string): string => createHash('md5').update(`${text}\n`).digest('hex');
    const runs = stored.map((line, index) => `${index + 1} ${line.split(' ')[1]}`);
    expect(stored).toEqual(runs.map((record) => `${record} ${checksum(record)}`));
    expect(runs).toEqual(expect.arrayContaining(acknowledged));
    expect(turnsIn(stored)).toHaveLength(2);
    incus(`delete --force ${instance}`);
    const isBack = (): boolean => !incus('cluster show m2').includes('status: Offline');
    await until(isBack, 20_000, 'the member to be back', 500);
  },
);

test('an instance does not start elsewhere until Ceph accepts the entry for its blocklist', async () => {
  const allow = (monitors: string): Promise<string> =>
    cluster.ceph.run('ceph', 'auth', 'caps', 'client.admin', 'mon', monitors, 'osd', 'allow *', 'mgr', 'allow *');
  const state = (): string => incus('list unfenced --format csv --columns sL');
  const { daemon, clients } = cluster.member(2);
  incus('launch busybox unfenced --target m2');
  await until(hasLease, 20_000, 'the lease of the member');
  const { addresses } = clients;
  await allow('allow r, allow command "auth caps"');
  signal('STOP', processesWith(daemon.pid));

  await until(() => /m[01]$/.test(state()), 60_000, 'the instance to change members', 500);
  const start = (): string => cluster.member(0).daemon.incus(['start', 'unfenced']).stderr;
  await until(() => start().includes('Failed to blocklist its former client'), 60_000, 'the start to be refused', 500);
  expect([state(), await cluster.ceph.blocklist()]).toEqual([expect.stringMatching(/^STOPPED/), []]);

  await allow('allow *');
  await until(() => state().startsWith('RUNNING'), 90_000, 'healing to try again', 500);
  expect(await cluster.ceph.blocklist()).toEqual(addresses);
});
