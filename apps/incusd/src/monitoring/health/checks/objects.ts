import { quote } from '@incus/api/values/go-text.js';
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import { link } from '../../../core/access/caller.js';
import type { InstanceTrouble, UnreadInstance } from '../../../core/member/member-facts.js';
import type { AppliedObject } from '../../../core/member/apply-failures.js';
import { type Check, duration, type Finding, incus, isOutdated, named, ofEachMember, onHost, READ_LOG } from './check.js';
import { type Action, onMember, sending } from '../../../protection/status/mending-actions.js';
import { inSentence, remedyCommands } from './ends.js';

const APPLIED: Readonly<Record<AppliedObject['type'], { readonly noun: string; readonly path: string; readonly edit: string }>> = {
  network: { noun: 'Network', path: 'networks', edit: 'network edit' },
  network_address_set: { noun: 'Address set', path: 'network-address-sets', edit: 'network address-set edit' },
  instance: { noun: 'Instance', path: 'instances', edit: 'config edit' },
  storage_pool: { noun: 'Storage pool', path: 'storage-pools', edit: 'storage edit' },
};

export const unapplied: Check = ofEachMember(({ failures }, { name: member }) =>
  failures.map(({ type, project, name, reason }) => {
    // A newer member may report more types.
    const known = Object.hasOwn(APPLIED, type) ? APPLIED[type] : undefined;
    return {
      x_code: 'not-applied',
      severity: 'warning',
      entity_url: known === undefined ? '' : link(project || 'default', known.path, name),
      message: `${known?.noun ?? type} ${named(name, project)} is saved but not in effect: ${reason}`,
      advice: `Fix the cause ${onHost(member)}, or change the configuration. The daemon retries every minute`,
      commands: [known === undefined ? incus('warning list') : incus(known.edit, [name], { project })],
    };
  }),
);

function troubleOf({ project, name, state, exitStatus, failure }: InstanceTrouble): Omit<Finding, 'severity'> {
  const instance = `Instance ${named(name, project)}`;
  const command = (verb: string, ...more: string[]): string => incus(verb, [name, ...more], { project });
  const stateUrl = link(project, 'instances', name, 'state');
  const start = sending('Start the instance', command('start'), 'PUT', stateUrl, { action: 'start' });
  const dismiss = command('config unset', EXIT_STATUS_KEY);
  if (exitStatus !== undefined && failure?.end.oom_kills !== undefined)
    return {
      x_code: 'instance-out-of-memory',
      message: `${instance} has crashed: ${inSentence(failure.end.message)}`,
      advice: `${failure.end.advice}. Start it, or run the last command if it is to stay stopped`,
      commands: [...remedyCommands(failure), start, dismiss],
    };
  if (exitStatus !== undefined)
    return {
      x_code: 'instance-crashed',
      message: `${instance} has crashed: its command ended with status ${exitStatus}`,
      advice: 'Read its output, and start it. If it is to stay stopped, run the last command instead',
      commands: [command('console --show-log'), start, dismiss],
    };
  if (state === 'stopped')
    return {
      x_code: 'instance-stopped',
      message: `${instance} should run, but is stopped${failure === undefined ? '' : `: ${inSentence(failure.end.message)}`}`,
      advice: 'Start it. If that fails, the error names the cause',
      commands: [start],
    };
  return {
    x_code: 'instance-hangs',
    message: `${instance} hangs, or is paused by an error`,
    advice: 'Read its log, and restart it if it does not resume',
    commands: [command('info --show-log'), command('restart --force')],
  };
}

export const instances: Check = ofEachMember((own, member) =>
  own.instances
    .filter(({ state }) => state !== 'stopped' || !isOutdated(member))
    .map((one) => ({ severity: 'critical', entity_url: link(one.project, 'instances', one.name), ...troubleOf(one) })),
);

const unreadFinding = ({ project, name, reason }: UnreadInstance, member: string): Finding => ({
  x_code: 'instance-unread',
  severity: 'warning',
  member,
  entity_url: link(project, 'instances', name),
  message: `The daemon could not evaluate instance ${named(name, project)} (${reason}). Other checks and background work may miss it`,
  advice: `Check its configuration, and read the daemon's log ${onHost(member)}. The daemon retries every few seconds`,
  commands: [incus('config show', [name, '--expanded'], { project }), READ_LOG],
});

/** One finding for each instance, also if both its own member and the member that asks have failed. */
export const unread: Check = ({ self, members, unread: ofCluster = [] }) => {
  const ofMembers = members.flatMap(({ name, answer }) =>
    answer.kind === 'facts' ? answer.facts.unread.map((one) => unreadFinding(one, name)) : [],
  );
  const all = [...ofCluster.map((one) => unreadFinding(one, self)), ...ofMembers];
  return [...new Map(all.map((finding) => [finding.entity_url, finding])).values()];
};

export const healthChecks: Check = ofEachMember((own) =>
  own.unhealthy.map(({ project, name, reason }) => ({
    x_code: 'instance-unhealthy',
    severity: 'warning',
    entity_url: link(project, 'instances', name),
    message: `Instance ${named(name, project)} is unhealthy: ${reason}`,
    advice: 'Read the output of its health check',
    commands: [incus('info', [name], { project })],
  })),
);

const takeSnapshot = (command: string, url: string): Action => sending('Take a snapshot now', command, 'POST', url, {});

export const snapshots: Check = ofEachMember(({ snapshots: { overdue }, clock }, { name: target }) =>
  overdue.map(({ project, name, pool, dueMs, newestMs }) => {
    const subject = pool === undefined ? `Instance ${named(name, project)}` : `Volume ${named(name, project)} of pool ${quote(pool)}`;
    const newest = newestMs === undefined ? 'It has no snapshot' : `Its newest snapshot is ${duration(clock.sentMs - newestMs)} old`;
    return {
      x_code: 'snapshot-overdue',
      severity: 'warning',
      entity_url: pool === undefined ? link(project, 'instances', name) : link(project, 'storage-pools', pool, 'volumes', 'custom', name),
      message: `${subject} lacks the snapshot that was due ${duration(clock.sentMs - dueMs)} ago. ${newest}`,
      advice: 'Take one now. If that fails, the error names the cause',
      commands: [
        pool === undefined
          ? takeSnapshot(incus('snapshot create', [name], { project }), link(project, 'instances', name, 'snapshots'))
          : takeSnapshot(
              incus('storage volume snapshot create', [pool, name], { project, target }),
              onMember(link(project, 'storage-pools', pool, 'volumes', 'custom', name, 'snapshots'), target),
            ),
      ],
    };
  }),
);
