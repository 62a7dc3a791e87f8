import { findNodeById, findNodeOfMember, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { port } from '../port.js';

/** What a server that is in no cluster is called. */
export const ALONE = 'none';
/** Its row, which the first member of a cluster takes over. */
const ALONE_ID = 1;
/** No row has it: whatever is asked for by it is nobody's. */
const NOBODY_ID = 0;

/** Tables whose change may change who we are. */
const TABLES: ReadonlySet<string> = new Set(['nodes', 'nodes_identities']);

/** Who this daemon is in the cluster, followed through the change feed: no query per request. */
export class ThisMember {
  private node: NodeRecord | undefined;

  /** @param member This member's id in the log, which is another one after it joined. */
  constructor(
    private readonly store: Store,
    private readonly member: () => string,
  ) {
    this.read();
    store.watch((commit) => void (commit.changes.some((change) => TABLES.has(change.table)) && this.read()), { onGap: () => this.read() });
  }

  /** Of its row in `nodes`; of none while it goes from one database to another. */
  get id(): number {
    return this.node?.id ?? NOBODY_ID;
  }

  get name(): string {
    return this.isClustered ? (this.node?.name ?? ALONE) : ALONE;
  }

  get isClustered(): boolean {
    return this.node?.identity !== undefined && this.node.state !== 'pending';
  }

  /** `host:port` of its API as others know it; empty while it is alone. */
  get address(): string {
    return this.isClustered ? (this.node?.address ?? '') : '';
  }

  /** It is being emptied or has been: nothing is created or started on it. */
  get isEvacuated(): boolean {
    return this.isClustered && (this.node?.state === 'evacuated' || this.node?.state === 'evacuating');
  }

  /** Its evacuation has not ended, so it still has its networks. */
  get isEvacuating(): boolean {
    return this.isClustered && this.node?.state === 'evacuating';
  }

  get isWitness(): boolean {
    return this.node !== undefined && isWitness(this.node);
  }

  get logId(): string {
    return this.member();
  }

  /** It is nobody until its database was exchanged for another, whatever that says of the past meanwhile. */
  leave(): void {
    this.node = undefined;
  }

  private read(): void {
    this.node = this.store.readNow((view) => findNodeOfMember(view, this.member()) ?? findNodeById(view, ALONE_ID));
    // The first row is somebody else's in a cluster that this server is not known to (yet).
    if (this.node?.identity !== undefined && this.node.identity.member !== this.member()) this.node = undefined;
  }
}
export const ThisMemberOf = port('ThisMember');
