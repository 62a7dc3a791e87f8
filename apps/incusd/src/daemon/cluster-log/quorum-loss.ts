import { invalid } from '@incus/base/fault.js';
import { hasQuorum } from '@incus/cluster/raft/quorum.js';
import { knowledgeOf, makeOnlyMember } from '@incus/cluster/runtime/log/recover.js';
import type { GivenUp, RaftNode } from '@incus/db/local/local-store.js';
import { storedPeers } from '@incus/db/repositories/cluster/stored-peers.js';
import { clock } from '../../core/clock.js';
import { logAddressFor } from '../../cluster/log/member-log.js';
import { type FoundMember, lookFor, namesOf, type OtherMember, refusal, refuseSilence } from './other-members.js';
import { ask, type MemberPaths, printTable, refuseRunning, type Terminal, withMember } from './recovery-commands.js';

export interface RecoveryOptions {
  readonly isQuiet: boolean;
  readonly isDryRun: boolean;
  /** Members that do not answer are off: the operator made sure. */
  readonly isForced: boolean;
}

const WARNING = `This member becomes the only member of the cluster. Continue only if the other members will NEVER be started again:
changes that this member has not received are lost. If another member is started later, it stops as soon as it reaches
this one.

If several members are left, recover the one with the highest term and, among equals, the highest last entry
("incusd cluster show" prints both). The other members stay in the member list as offline until you remove them.`;

/** This member goes on alone. */
export async function recoverFromQuorumLoss(paths: MemberPaths, options: RecoveryOptions, terminal: Terminal): Promise<number> {
  await refuseRunning(paths);
  const { self: selfId, last, term, membership } = await knowledgeOf(paths.raft);
  const { nodes, address } = withMember(paths, (member) => ({ nodes: member.nodes(), address: member.address }));
  const self = nodes.find((node) => node.member === selfId);
  if (address === undefined || self === undefined) throw invalid('This server is not clustered');
  const found = await lookFor(paths, othersOf(paths, nodes, self));
  printTable(
    ['Name', 'Address', 'State', 'Term', 'Last entry'],
    [[self.name, self.address, 'this member', String(term), String(last.index)], ...found.map(rowOf)],
    terminal,
  );
  const isMajorityWith = (members: readonly string[]): boolean =>
    hasQuorum(membership.voters, (voter) => voter === selfId || members.includes(voter));
  refuseWhileOthersRun(found, isMajorityWith);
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
  terminal.print('This is now the only member. Start the daemon, then remove the other members with "incus cluster remove NAME --force"');
  return 0;
}

/**
 * The cluster would have two histories. That cannot be insisted on: whoever runs can be stopped.
 * @param isMajorityWith Whether these, by their ids in the log, have a majority together with this member.
 * @throws Fault `precondition` with what to do instead
 */
function refuseWhileOthersRun(found: readonly FoundMember[], isMajorityWith: (members: readonly string[]) => boolean): void {
  const led = found.filter((one) => one.position?.hasLeader === true);
  if (led.length > 0)
    throw refusal(
      `the cluster still has a majority (${namesOf(led)}). Start the daemon here. If it does not reach the other members, check the network`,
    );
  const running = found.filter((one) => one.sign === 'runs');
  if (running.length === 0) return;
  throw refusal(
    isMajorityWith(running.map((one) => one.member.member))
      ? `this member and the running ones (${namesOf(running)}) form a majority. Start the daemon here`
      : `other members are running: ${namesOf(running)}. Stop the daemon there, compare the output of "incusd cluster show" on each member, and recover the member with the latest entry`,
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

function rowOf({ member, sign, position }: FoundMember): string[] {
  const state = position?.hasLeader === true ? 'has a leader' : { runs: 'running', stopped: 'stopped', silent: 'no answer' }[sign];
  return [member.name, member.address, state, String(position?.term ?? '-'), String(position?.last ?? '-')];
}
