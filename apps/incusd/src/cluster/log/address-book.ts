import type { LogFormerPeer, LogPeer } from '@incus/cluster/ports/replicated-log.js';
import type { GivenUp, LocalStore } from '@incus/db/local/local-store.js';
import { type FormerNode, listFormerNodes } from '@incus/db/repositories/cluster/former-nodes.repository.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Log } from '../../core/log.js';
import { farewellTo, formerNodeOf } from './farewell.js';

const TABLES: ReadonlySet<string> = new Set(['nodes_identities', 'nodes_former']);

/** Keeps the log's address book equal to the database: the log accepts added members at once, and refuses removed ones. */
export class AddressBook {
  private stopWatching: (() => void) | undefined;

  constructor(
    private readonly store: Store,
    private readonly local: LocalStore,
    private readonly log: Log,
  ) {}

  start(): void {
    this.follow();
    this.stopWatching = this.store.watch((commit) => void (commit.changes.some((change) => TABLES.has(change.table)) && this.follow()), {
      onGap: () => this.follow(),
    });
  }

  stop(): void {
    this.stopWatching?.();
  }

  /** Call when this member has caught up with the log: its database now lists all members. */
  caughtUp(): void {
    if (this.local.introduced().length === 0) return;
    this.local.logIsRefilled();
    this.follow();
  }

  private follow(): void {
    // A standalone server has no peers and no listener.
    const peers = this.store.readNow(peersOf);
    if (peers.length === 0) return;
    this.store.log
      .setPeers(knownHere(this.local, peers), formerHere(this.local, this.store.readNow(listFormerNodes)))
      .catch((error: unknown) => this.log.error({ err: error }, 'could not update the member addresses of the cluster log'));
  }
}

export const peersOf = (view: Parameters<typeof listNodes>[0]): LogPeer[] =>
  listNodes(view).flatMap(({ identity }) =>
    identity === undefined ? [] : [{ id: identity.member, address: identity.raftAddress, fingerprint: identity.fingerprint }],
  );

/** An operator's offline changes override the database until they are written to it. */
export function knownHere(local: Pick<LocalStore, 'moves' | 'givenUp' | 'introduced'>, peers: readonly LogPeer[]): LogPeer[] {
  const givenUp = new Set(local.givenUp().map((one) => one.member));
  const moves = local.moves();
  const introduced = local.introduced();
  return (introduced.length > 0 ? introduced : peers)
    .filter((peer) => !givenUp.has(peer.id))
    .map((peer) => ({ ...peer, address: moves.find((move) => move.member === peer.id)?.raftAddress ?? peer.address }));
}

/** The former members, which get a removal notice when they connect: by the database and the operator's offline changes. */
export function formerHere(local: Pick<LocalStore, 'givenUp'>, former: readonly FormerNode[]): LogFormerPeer[] {
  const givenUp = local.givenUp();
  const others = former.filter((one) => !givenUp.some(({ member }) => member === one.member));
  const isAsked = ({ raftAddress }: GivenUp): { address?: string } => (raftAddress === '' ? {} : { address: raftAddress });
  return [...others.map(farewellTo), ...givenUp.map((one) => ({ ...farewellTo(formerNodeOf(one)), ...isAsked(one) }))];
}
