import { shellCommand } from '@incus/base/shell-command.js';
import type { HealthSeverity } from '@incus/api/cluster/health.js';
import { quote } from '@incus/api/values/go-text.js';
import { formatByteSizeIec } from '@incus/api/values/units.js';
import { link } from '../../../core/access/caller.js';
import type { PoolFacts, StallFacts, Usage } from '../../../core/member/member-facts.js';
import type { Member } from '../facts/cluster-facts.js';
import { type Check, duration, type Finding, incus, named, ofEachMember, onHost } from './check.js';

/** As in the alerts. */
const NEARLY_FULL = 0.9;
const FULL = 0.98;
const SLOW_WRITE_MS = 100;
/** A measurement that takes longer is stuck, and not just slow. */
const HANGING_MS = 30_000;

const KERNEL_ERRORS = 'journalctl --dmesg --priority warning --lines 50';

function fullness({ used, total }: Usage): HealthSeverity | undefined {
  if (total <= 0 || used / total <= NEARLY_FULL) return undefined;
  return used / total > FULL ? 'critical' : 'warning';
}

const percent = ({ used, total }: Usage): string => `${Math.floor((100 * used) / total)}%`;
const spaceText = (space: Usage): string =>
  `${percent(space)} full, with ${formatByteSizeIec(Math.max(0, space.total - space.used), 1)} left`;
const severityOfWait = (ms: number): HealthSeverity => (ms > HANGING_MS ? 'critical' : 'warning');

export const disks: Check = ({ members, directory }) =>
  members.flatMap((member) => [...diskSpace(member, directory), ...diskSpeed(member)].map((found) => ({ ...found, member: member.name })));

function diskSpace({ name, isFull, answer }: Member, directory: string): Finding[] {
  const remedy = {
    advice: `Find what fills the disk ${onHost(name)}. Stop it, then delete files, snapshots, backups or instances`,
    commands: [`${shellCommand('du', '-xh', '--max-depth=4', directory)} | sort -h | tail`],
  };
  if (isFull) return [{ x_code: 'disk-full', severity: 'critical', message: 'The disk of the database is full', ...remedy }];
  if (answer.kind !== 'facts' || answer.facts.disk.state !== 'done') return [];
  const { space } = answer.facts.disk.value;
  const severity = fullness(space);
  return severity === undefined
    ? []
    : [{ x_code: 'disk-full', severity, message: `The disk of the database is ${spaceText(space)}`, ...remedy }];
}

function diskSpeed({ name, answer }: Member): Finding[] {
  if (answer.kind !== 'facts') return [];
  const { disk } = answer.facts;
  const remedy = { advice: `Look for disk errors and competing I/O ${onHost(name)}`, commands: [KERNEL_ERRORS, 'cat /proc/pressure/io'] };
  if (disk.state === 'failed')
    return [{ x_code: 'disk-fault', severity: 'critical', message: `The disk of the database fails: ${disk.reason}`, ...remedy }];
  if (disk.state === 'pending')
    return [
      {
        x_code: 'disk-stalled',
        severity: severityOfWait(disk.ms),
        message: `The disk of the database has not answered for ${duration(disk.ms)}`,
        ...remedy,
      },
    ];
  const writeMs = disk.state === 'done' ? (disk.value.writeMs ?? 0) : 0;
  if (writeMs <= SLOW_WRITE_MS) return [];
  return [
    {
      x_code: 'disk-slow',
      severity: 'warning',
      message: `The disk of the database is slow: a write takes ${Math.round(writeMs)} ms`,
      ...remedy,
    },
  ];
}

export const pools: Check = ofEachMember(({ pools: all, stalls }, { name: member }) => [
  ...stalls.map((stall) => stallFinding(stall, member)),
  ...all
    .filter(({ name }) => !stalls.some((stall) => stall.kind === 'pool' && stall.name === name))
    .flatMap((pool) => poolFindings(pool, member).map((found) => ({ ...found, entity_url: link('default', 'storage-pools', pool.name) }))),
]);

function stallFinding({ kind, name, silentMs, instances, instanceCount }: StallFacts, member: string): Finding {
  const subject = `${kind === 'pool' || kind === 'volume' ? `Storage ${kind}` : 'The storage at'} ${quote(name)}`;
  const more = instanceCount > instances.length ? ` and ${instanceCount - instances.length} more` : '';
  const users = `. Instances on it: ${instances.map((one) => named(one.name, one.project)).join(', ')}${more}`;
  return {
    x_code: 'storage-stalled',
    severity: 'critical',
    message: `${subject} has not answered for ${duration(silentMs)}${instanceCount > 0 ? users : ''}`,
    advice: `Check its disks or its file server ${onHost(member)}. The daemon uses it again as soon as it answers`,
    commands: [KERNEL_ERRORS],
    ...(kind === 'pool' && { entity_url: link('default', 'storage-pools', name) }),
  };
}

function poolFindings({ name, usage }: PoolFacts, member: string): Finding[] {
  const subject = `Storage pool ${quote(name)}`;
  const info = incus('storage info', [name], { target: member });
  const inspect = { advice: `Check its disks or its file server ${onHost(member)}`, commands: [KERNEL_ERRORS] };
  switch (usage.state) {
    case 'failed': {
      const advice = `Bring its disk or directory back ${onHost(member)}. The daemon tries to mount it every minute`;
      const commands = [incus('storage show', [name], { target: member })];
      return [
        { x_code: 'pool-unavailable', severity: 'critical', message: `${subject} is unavailable: ${usage.reason}`, advice, commands },
      ];
    }
    case 'pending':
      return [
        {
          x_code: 'storage-stalled',
          severity: severityOfWait(usage.ms),
          message: `${subject} has not answered for ${duration(usage.ms)}`,
          ...inspect,
        },
      ];
    case 'queued':
      return [
        {
          x_code: 'pool-unchecked',
          severity: 'warning',
          message: `${subject} was not checked, because other pools are slow`,
          advice: 'Ask it directly',
          commands: [info],
        },
      ];
    default: {
      const { space, inodes } = usage.value;
      const advice = 'Enlarge the pool, or delete snapshots, images or volumes';
      const commands = [info, incus('storage volume list --all-projects', [name])];
      const problems = [
        { severity: fullness(space), text: () => `is ${spaceText(space)}` },
        { severity: fullness(inodes), text: () => `has used ${percent(inodes)} of its inodes` },
      ];
      return problems.flatMap(({ severity, text }) =>
        severity ? [{ x_code: 'pool-full', severity, message: `${subject} ${text()}`, advice, commands }] : [],
      );
    }
  }
}
