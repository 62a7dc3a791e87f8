import { invalid, messageOf } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { hasQuorum } from '@incus/cluster/raft/quorum.js';
import { holdsAllOf, type RecoveryPoint } from '@incus/cluster/raft/recovery-point.js';
import { isAtLeastAsUpToDate } from '@incus/cluster/raft/types.js';
import { knowledgeOf, makeOnlyMember, recoveryPointOf } from '@incus/cluster/runtime/log/recover.js';
import { readMigratedReplica, readReplicaFile } from '@incus/db/export/replica-file.js';
import type { GivenUp, RaftNode } from '@incus/db/local/local-store.js';
import { storedPeers } from '@incus/db/repositories/cluster/stored-peers.js';
import { storesSurvivors } from '@incus/db/repositories/cluster/survivors.repository.js';
import { clock } from '../../core/clock.js';
import { logAddressFor } from '../../cluster/log/member-log.js';
import { FATES_HEADER, instanceFates } from './instance-fates.js';
import { type FoundMember, lookFor, namesOf, type OtherMember, refusal, refuseSilence } from './other-members.js';
import { ask, type MemberPaths, printTable, refuseRunning, type Terminal, withMember } from './recovery-commands.js';

export interface RecoveryOptions {
  readonly isQuiet: boolean;
  readonly isDryRun: boolean;
  /** Members that do not answer are off: the operator made sure. */
  readonly isForced: boolean;
}

const WARNING = `This member becomes the only voter of the cluster, and its log counts from now on: changes that it has not received are lost.
Continue only if too many members are lost for good. Members that you remove afterwards lose the instances that have no replica:
--dry-run lists them.`;

const FOLLOWING = `Start the daemon. The other members follow by themselves as soon as they run. When all survivors are ONLINE in "incus cluster list",
remove the lost members with "incus cluster remove NAME --force"`;

const ALONE = 'This is now the only member. Start the daemon, then remove the other members with "incus cluster remove NAME --force"';

/** This member goes on with its own log, and the survivors follow. See `docs/decisions/0126-survivors-follow-a-recovery.md`. */
export async function recoverFromQuorumLoss(paths: MemberPaths, options: RecoveryOptions, terminal: Terminal): Promise<number> {
  await refuseRunning(paths);
  const knowledge = await knowledgeOf(paths.raft);
  const point = recoveryPointOf(knowledge);
  const { nodes, address } = withMember(paths, (member) => ({ nodes: member.nodes(), address: member.address }));
  const self = nodes.find((node) => node.member === point.by);
  if (address === undefined || self === undefined) throw invalid('This server is not clustered', coded('not-clustered'));
  const found = await lookFor(paths, othersOf(paths, nodes, self));
  const newest = newestOf(point, found);
  const own = [self.name, self.address, 'this member', String(point.last.term), String(point.last.index)];
  printTable(['Name', 'Address', 'State', 'Term', 'Last entry'], [own, ...found.map(rowOf)], terminal);
  terminal.print(`Of the members that answer, ${newest?.member.name ?? self.name} has the newest log`);
  const bringsAlong = canBringAlong(paths, terminal);
  const followers = found.filter(({ end }) => bringsAlong && end !== undefined && holdsAllOf(point, end));
  if (options.isDryRun)
    printFates(paths, [self, ...nodes.filter((node) => followers.some((one) => one.member.member === node.member))], terminal);
  refuseMajority(found, (members) => hasQuorum(knowledge.membership.voters, (voter) => voter === point.by || members.includes(voter)));
  if (newest !== undefined)
    throw refusal(`${newest.member.name} has a newer log. Run this command there, and start the daemon here: this member then follows`);
  refuseLeftBehind(found.filter(({ sign, end }) => sign === 'runs' && (!bringsAlong || end === undefined)));
  refuseSilence(found, options.isForced);
  if (options.isDryRun) return 0;
  if (!options.isQuiet) await ask(terminal, WARNING, 'Recover operation aborted');
  const forgotten = await makeOnlyMember(paths.raft);
  const known = found.map((one) => one.member);
  const unknown = forgotten.filter((member) => !known.some((one) => one.member === member));
  const givenUpAt = clock.timestamp();
  const givenUp = [
    ...known.map((one) => givenUpOf(one, givenUpAt)),
    ...unknown.map((member) => ({ member, name: '', fingerprint: '', raftAddress: '', givenUpAt })),
  ];
  withMember(paths, (member) => member.keepOnly(self, givenUp));
  terminal.print(bringsAlong ? FOLLOWING : ALONE);
  return 0;
}

/** Undefined if no log is newer than that of this member. A member that was removed has no say. */
function newestOf(point: RecoveryPoint, found: readonly FoundMember[]): FoundMember | undefined {
  let newest: FoundMember | undefined;
  for (const one of found)
    if (one.end?.isStopped === false && !isAtLeastAsUpToDate(newest?.end?.last ?? point.last, one.end.last)) newest = one;
  return newest;
}

/** False while the database has the schema of a release before 0.5.0. */
function canBringAlong(paths: MemberPaths, terminal: Terminal): boolean {
  try {
    return readReplicaFile(paths.database, storesSurvivors);
  } catch (error) {
    terminal.print(`The database cannot be read (${messageOf(error)}). The next start rebuilds it from the log`);
    return false;
  }
}

function printFates(paths: MemberPaths, survivors: readonly RaftNode[], terminal: Terminal): void {
  try {
    const rows = readMigratedReplica(paths.database, clock.nowMs(), (view) => instanceFates(view, new Set(survivors.map(({ id }) => id))));
    if (rows.length > 0) printTable(FATES_HEADER, rows, terminal);
  } catch (error) {
    terminal.print(`The instances cannot be listed: ${messageOf(error)}`);
  }
}

/**
 * The cluster would have two histories, or needs no recovery.
 * @param isMajorityWith Whether these, by their ids in the log, have a majority together with this member.
 * @throws Fault `precondition` with what to do instead
 */
function refuseMajority(found: readonly FoundMember[], isMajorityWith: (members: readonly string[]) => boolean): void {
  const led = found.filter((one) => one.hasLeader);
  if (led.length > 0)
    throw refusal(
      `the cluster still has a majority (${namesOf(led)}). Start the daemon here. If it does not reach the other members, check the network`,
    );
  const running = found.filter((one) => one.sign === 'runs' && one.end?.isStopped !== true);
  if (running.length > 0 && isMajorityWith(running.map((one) => one.member.member)))
    throw refusal(`this member and the running ones (${namesOf(running)}) form a majority. Start the daemon here`);
}

/** @param running Those that cannot follow, or do not tell how far their log is. */
function refuseLeftBehind(running: readonly FoundMember[]): void {
  if (running.length === 0) return;
  throw refusal(
    `other members are running: ${namesOf(running)}. Stop the daemon there, compare the output of "incusd cluster show" on each member, and recover the member with the latest entry`,
  );
}

export const givenUpOf = ({ member, name, fingerprint, raftAddress }: OtherMember, givenUpAt: string): GivenUp => ({
  member,
  name,
  fingerprint: fingerprint ?? '',
  raftAddress,
  givenUpAt,
});

function othersOf(paths: MemberPaths, nodes: readonly RaftNode[], self: RaftNode): OtherMember[] {
  const peers = storedPeers(paths.database);
  return nodes
    .filter((node) => node !== self)
    .map(({ member, name, address }) => ({
      member,
      name,
      address,
      raftAddress: logAddressFor(address),
      fingerprint: peers.find((peer) => peer.id === member)?.fingerprint,
    }));
}

function rowOf({ member, sign, end, hasLeader }: FoundMember): string[] {
  const running = end?.isStopped === true ? 'removed' : 'running';
  const state = hasLeader ? 'has a leader' : { runs: running, stopped: 'stopped', silent: 'no answer' }[sign];
  return [member.name, member.address, state, String(end?.last.term ?? '-'), String(end?.last.index ?? '-')];
}
