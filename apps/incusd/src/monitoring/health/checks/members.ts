import { quote } from '@incus/api/values/go-text.js';
import { link } from '../../../core/access/caller.js';
import type { Answer, ClusterFacts, Member } from '../facts/cluster-facts.js';
import { type Check, counted, duration, type Finding, incus, isOutdated, named, ofEachMember, onHost, READ_LOG, RESTART } from './check.js';
import { type Action, restoreMember } from '../../../protection/status/mending-actions.js';

/** As in the alerts `IncusApplyLag` and `IncusClockSkew`. */
const LAG_ENTRIES = 1_000;
const SKEW_MS = 5_000;
/** Beyond this a member could not join, and tokens and certificates expire at visibly different times. */
const CRITICAL_SKEW_MS = 60_000;

const NAMED_INSTANCES_MAX = 20;

const START = 'systemctl start incusd';

const ADD_MEMBER: Action = { label: 'Add a member', command: incus('cluster add', ['NAME']), entity_url: '/1.0/cluster/members' };

const upgrade = (verb: string): Action => ({ label: 'Continue the upgrade', command: incus(verb), entity_url: '/1.0/x-upgrade' });

const namesOf = (members: readonly Member[]): string => members.map(({ name }) => quote(name)).join(', ');

const isAway = ({ kind }: Answer): boolean => kind === 'silent' || kind === 'stalled';

const hasCutLink = ({ cutFrom = [] }: Member): boolean => cutFrom.length > 0;

const isConfirmed = ({ members }: ClusterFacts): boolean =>
  members.some(({ answer }) => answer.kind === 'facts' && answer.facts.replica.isCurrent);

export const quorum: Check = (facts) => {
  const { faultTolerance, members, self } = facts;
  if (self === '') return [];
  if (facts.externalLog !== undefined) return [...externalQuorum(facts), ...etcdOfMembers(facts)];
  const lost = members.filter(({ isVoter, isFull, answer }) => isVoter && (isFull || isAway(answer)));
  const without = lost.length === 0 ? '' : ` without ${namesOf(lost)}`;
  if (faultTolerance < 0) {
    const advice =
      'Ask a different member first: this one may be cut off. Start the missing voters, or free their disks. ' +
      'If they are lost for good, run the second command on one survivor';
    const commands = [START, 'incusd cluster recover-from-quorum-loss --dry-run'];
    return [
      {
        x_code: 'no-quorum',
        severity: 'critical',
        message: `The cluster has no quorum${without}: nothing can be changed`,
        advice,
        commands,
      },
    ];
  }
  if (!isConfirmed(facts)) {
    const message = 'No leader confirms reads, although enough voters send heartbeats';
    const advice = 'An election takes about a second. If this lasts, check the network between the voters, and read their logs';
    return [{ x_code: 'no-leader', severity: 'critical', message, advice, commands: [READ_LOG] }];
  }
  if (faultTolerance > 0 || members.length === 1) return [];
  if (members.some(hasCutLink) && lost.every(hasCutLink)) {
    const message = 'The failure of one voter can stop the cluster while a link is cut';
    return [
      { x_code: 'quorum-at-risk', severity: 'warning', message, advice: 'Repair the link', commands: [incus('cluster list --stale')] },
    ];
  }
  const message = `The failure of one more voter stops the cluster${without}`;
  if (lost.length > 0)
    return [
      {
        x_code: 'quorum-at-risk',
        severity: 'warning',
        message,
        advice: 'Start the missing voters, or free their disks',
        commands: [START],
      },
    ];
  return members.length === 2
    ? [{ x_code: 'too-few-members', severity: 'warning', message, advice: 'Add a third member', commands: [ADD_MEMBER] }]
    : [
        {
          x_code: 'too-few-voters',
          severity: 'warning',
          message,
          advice: 'The leader promotes members that are online',
          commands: [incus('cluster list')],
        },
      ];
};

/** Votes of members decide nothing then. */
function externalQuorum(facts: ClusterFacts): Finding[] {
  const problem = facts.externalLog?.problem ?? (isConfirmed(facts) ? undefined : 'it confirms no reads');
  if (problem === undefined && facts.faultTolerance >= 0) return [];
  if (problem === undefined)
    return [
      { x_code: 'only-witness-left', severity: 'critical', message: 'Only a witness is left', advice: 'Start a server', commands: [START] },
    ];
  const advice = 'Check etcd on one of its servers, and the network between it and the members';
  return [
    {
      x_code: 'etcd-unavailable',
      severity: 'critical',
      message: `The log in etcd is unavailable: ${problem}`,
      advice,
      commands: ['etcdctl endpoint health --cluster'],
    },
  ];
}

/** What a member knows of etcd, and the one that asks does not. */
const etcdOfMembers: Check = ofEachMember(({ etcd }, { name }, { externalLog }): Finding[] => {
  const remedy = { advice: `Check etcd, and the connection to it ${onHost(name)}`, commands: ['etcdctl alarm list', READ_LOG] };
  if (etcd?.problem !== undefined && etcd.problem !== externalLog?.problem)
    return [{ x_code: 'etcd-unavailable', severity: 'critical', message: `The member cannot use etcd: ${etcd.problem}`, ...remedy }];
  return etcd?.failure === undefined
    ? []
    : [{ x_code: 'etcd-unchecked', severity: 'warning', message: `Could not read the alarms of etcd: ${etcd.failure}`, ...remedy }];
});

export const members: Check = (facts) =>
  facts.members.flatMap((member) =>
    [...availability(member), ...maintenance(member)].map((found) => ({
      ...found,
      member: member.name,
      entity_url: member.name === '' ? '' : link('default', 'cluster', 'members', member.name),
    })),
  );

function availability(member: Member): Finding[] {
  const { name, answer } = member;
  if (isOutdated(member)) {
    const message = 'The member is cut off from the leader: its data is out of date, and its instances may have failed over';
    return [
      {
        x_code: 'member-outdated',
        severity: 'warning',
        message,
        advice: 'Repair the link. Until then, ask a different member',
        commands: [incus('list')],
      },
    ];
  }
  if (answer.kind === 'stalled') return [stalledDisk(name, answer)];
  if (answer.kind === 'error') {
    const message = `The daemon runs, but could not be checked: ${answer.message}`;
    return [
      {
        x_code: 'member-unchecked',
        severity: 'warning',
        message,
        advice: `Read the log ${onHost(name)}. Restart a daemon that hangs`,
        commands: [READ_LOG, RESTART],
      },
    ];
  }
  if (answer.kind !== 'silent') return [];
  if (answer.isDaemonAway === true) {
    const message = 'The daemon is away, but its host is up. Its instances keep running, and are neither managed nor replicated';
    return [
      {
        x_code: 'daemon-away',
        severity: 'warning',
        message,
        advice: `Read the log and restart the daemon ${onHost(name)}`,
        commands: [READ_LOG, RESTART],
      },
    ];
  }
  if (hasCutLink(member)) {
    const message = 'The member runs, but could not be checked across the cut link';
    return [
      {
        x_code: 'member-unchecked',
        severity: 'warning',
        message,
        advice: 'Ask a member that reaches it',
        commands: [incus('cluster health')],
      },
    ];
  }
  const { isOffline, instances, taken = 0, silentMs } = answer;
  const reason = silentMs === undefined ? answer.message : `No heartbeat for ${duration(silentMs)}`;
  const ran = instances === 0 ? '' : `. It ran ${counted(instances, 'instance')}`;
  const affected = taken === 0 ? ran : `. Healing has moved ${counted(taken, 'instance')}. Of those that ran, it still has ${instances}`;
  return [
    {
      x_code: 'member-unreachable',
      severity: isOffline && instances > 0 ? 'critical' : 'warning',
      message: `The member is unreachable: ${reason}${affected}`,
      advice: `Check the network, and restart the daemon ${onHost(name)}`,
      commands: [RESTART],
    },
  ];
}

function stalledDisk(member: string, { instances }: Extract<Answer, { kind: 'stalled' }>): Finding {
  const names = instances.slice(0, NAMED_INSTANCES_MAX).map(({ name, project }) => named(name, project));
  const more = instances.length > names.length ? ` and ${instances.length - names.length} more` : '';
  const affected = names.length === 0 ? '' : `. Affected instances: ${names.join(', ')}${more}`;
  return {
    x_code: 'disk-stalled',
    severity: 'critical',
    message: `The system disk does not answer${affected}`,
    advice: `Check the disk ${onHost(member)}. The daemon resumes by itself when the disk answers`,
    commands: ['dmesg --level=err,warn'],
  };
}

function maintenance({ name, state }: Member): Finding[] {
  if (state === 'created') return [];
  const advice = 'Restore it when the maintenance is over';
  return [{ x_code: 'member-evacuated', severity: 'warning', message: `The member is ${state}`, advice, commands: [restoreMember(name)] }];
}

export const versions: Check = ({ members, isFinalized }) => {
  const releases = [...new Set(members.map(({ version }) => version))].sort();
  if (releases.length > 1) {
    const groups = releases.map((release) => `${release} on ${namesOf(members.filter(({ version }) => version === release))}`);
    const message = `Members run different versions: ${groups.join('; ')}`;
    return [
      {
        x_code: 'versions-differ',
        severity: 'warning',
        message,
        advice: 'Upgrade the remaining members',
        commands: [upgrade('cluster upgrade')],
      },
    ];
  }
  if (isFinalized) return [];
  const message = `The upgrade to ${releases.join()} is not finalized, so its new features are off`;
  const advice = 'Finalize it. No member can go back afterwards';
  return [{ x_code: 'upgrade-not-finalized', severity: 'warning', message, advice, commands: [upgrade('cluster upgrade --finalize')] }];
};

export const replicas: Check = (facts) =>
  facts.members.flatMap(({ name, answer, unreplicated = 0, isFull, cutFrom = [] }): Finding[] => {
    // These have findings of their own, and without a quorum no replica is current.
    if (isAway(answer) || isFull || cutFrom.length > 0 || facts.faultTolerance < 0) return [];
    const replica = answer.kind === 'facts' ? answer.facts.replica : undefined;
    const unapplied = replica === undefined ? 0 : (replica.unapplied ?? Math.max(facts.commit, replica.commit) - replica.applied);
    const behind = Math.max(unreplicated, unapplied);
    const isCutOff = replica?.isCurrent === false && isConfirmed(facts);
    if (behind <= LAG_ENTRIES && !isCutOff) return [];
    const message =
      behind > LAG_ENTRIES
        ? `The database replica is ${behind} log entries behind`
        : 'The database replica does not keep up with the leader';
    const advice = `Check disk and network ${onHost(name)}. Restart the daemon if the replica does not catch up`;
    return [{ x_code: 'replica-behind', severity: 'warning', member: name, message, advice, commands: [READ_LOG, RESTART] }];
  });

/** The least difference that the round trip proves, as in NTP: a slow answer is no skew. */
function skewOf({ answer }: Member): number | undefined {
  if (answer.kind !== 'facts') return undefined;
  const { receivedMs, sentMs } = answer.facts.clock;
  return Math.max(0, sentMs - answer.answeredMs) + Math.min(0, receivedMs - answer.askedMs);
}

const jumped = (jumpMs: number, member: string): Finding => ({
  x_code: 'clock-jumped',
  severity: 'critical',
  message: `The clock has jumped ${duration(Math.abs(jumpMs))} ${jumpMs > 0 ? 'ahead' : 'back'}, and is distrusted: nothing expires by it`,
  advice: `Correct the clock ${onHost(member)}. If its time is right, as after a long time switched off, run the second command`,
  commands: ['timedatectl set-ntp true', incus('admin accept-clock', [], { target: member })],
});

/** Clocks are compared with their median, so that a wrong clock of the member that asks is blamed on that member. */
export const clocks: Check = ofEachMember(({ clockJumpMs = 0 }, member, { members }) => {
  const skews = members.flatMap((one) => skewOf(one) ?? []).sort((a, b) => a - b);
  const [low = 0, high = 0] = [skews[(skews.length - 1) >> 1], skews[skews.length >> 1]];
  const ownMs = skewOf(member) ?? 0;
  // Of two middle clocks nobody knows which is right: both are reported.
  const offMs = ownMs >= high ? ownMs - low : ownMs - high;
  if (Math.abs(offMs) <= SKEW_MS) return clockJumpMs === 0 ? [] : [jumped(clockJumpMs, member.name)];
  return [
    {
      x_code: 'clock-skew',
      severity: Math.abs(offMs) > CRITICAL_SKEW_MS ? 'critical' : 'warning',
      message: `The clock is ${duration(Math.abs(offMs))} ${offMs > 0 ? 'ahead of' : 'behind'} the other members`,
      advice: `Turn on time synchronization ${onHost(member.name)}`,
      commands: ['timedatectl set-ntp true'],
    },
  ];
});
