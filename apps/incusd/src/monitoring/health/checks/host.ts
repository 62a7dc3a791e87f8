import { shellCommand } from '@incus/base/shell-command.js';
import { quote } from '@incus/api/values/go-text.js';
import { formatByteSizeIec } from '@incus/api/values/units.js';
import type { DiskFault } from '@incus/drivers/host/disks/disk-faults.js';
import { type Check, type Finding, incus, ofEachMember, onHost } from './check.js';

export const unrepaired: Check = ofEachMember(({ host }, { name }) =>
  host.unrepaired.map(({ object, message, advice: cause }) => ({
    x_code: 'host-unrepaired',
    severity: 'critical',
    message: `Could not repair ${object}. ${message}: ${cause}`,
    advice: `Fix the cause ${onHost(name)}. The daemon retries at least every minute`,
    commands: [incus('admin verify --repair')],
  })),
);

const SOURCES: Readonly<Record<string, { readonly noun: string; readonly inspect: (name: string) => string[] }>> = {
  zfs: { noun: 'ZFS pool', inspect: (name) => [shellCommand('zpool', 'status', '-v', name)] },
  btrfs: {
    noun: 'btrfs file system',
    inspect: (name) => [shellCommand('btrfs', 'filesystem', 'show', name), 'btrfs device stats --reset MOUNT_POINT'],
  },
  md: { noun: 'RAID array', inspect: (name) => [shellCommand('mdadm', '--detail', name)] },
  smart: { noun: 'Disk', inspect: (name) => [shellCommand('smartctl', '--all', ...name.replace(/ \[(.*)\]$/, ' --device=$1').split(' '))] },
};

function diskFinding({ source, name, problem, isCritical }: DiskFault, member: string): Finding {
  // A newer member may report more sources.
  const known = Object.hasOwn(SOURCES, source) ? SOURCES[source] : undefined;
  return {
    x_code: 'disk-fault',
    severity: isCritical ? 'critical' : 'warning',
    message: `${known?.noun ?? source} ${quote(name)} ${problem}`,
    advice: `Check your backups, then replace or reconnect the disk ${onHost(member)}`,
    commands: known?.inspect(name) ?? [],
  };
}

export const hardware: Check = ofEachMember(({ host }, { name }) => {
  const findings = host.disks.map((fault) => diskFinding(fault, name));
  if (host.smartFailure === undefined) return findings;
  const message = `Could not read the SMART data of the disks: ${host.smartFailure}`;
  return [
    ...findings,
    { x_code: 'smart-unreadable', severity: 'warning', message, advice: `Run smartctl ${onHost(name)}`, commands: ['smartctl --scan'] },
  ];
});

/** A full etcd refuses every change of the cluster, and making room takes a while. */
const ETCD_NEARLY_FULL = 0.8;
const ETCD_FULL = 0.95;

/** One finding for the cluster: members may ask different etcd servers, and the fullest counts. */
export const etcdQuota: Check = ({ members }) => {
  const [fullest] = members
    .flatMap(({ answer }) => (answer.kind === 'facts' ? [answer.facts.etcd] : []))
    .flatMap((etcd) =>
      etcd?.databaseBytes && etcd.quotaBytes ? [{ share: etcd.databaseBytes / etcd.quotaBytes, quota: etcd.quotaBytes }] : [],
    )
    .sort((a, b) => b.share - a.share);
  if (fullest === undefined || fullest.share <= ETCD_NEARLY_FULL) return [];
  return [
    {
      x_code: 'etcd-full',
      severity: fullest.share > ETCD_FULL ? 'critical' : 'warning',
      message: `etcd has used ${Math.floor(100 * fullest.share)}% of its quota of ${formatByteSizeIec(fullest.quota, 1)}`,
      advice: 'Compact and defragment it, or raise its --quota-backend-bytes',
      commands: ['etcdctl endpoint status --cluster --write-out=table', 'etcdctl compact REVISION', 'etcdctl defrag --cluster'],
    },
  ];
};
