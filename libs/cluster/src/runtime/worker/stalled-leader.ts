import { hasQuorum } from '../../raft/quorum.js';
import type { MemberId } from '../../raft/types.js';
import type { Transport } from '../transport/transport.js';
import type { Driver } from './driver.js';

/** A request that a member answers after a write to its disk. */
export const PROBE_DISK = 'probe-disk';
const ANSWER_MS = 1_000;
/** A transfer that fails holds up changes. */
const RETRY_MS = 5_000;

/** Passes on the leadership of a member whose disk is stalled. The daemon cannot do that, because its thread may wait for that disk. */
export class StalledLeader {
  private nextTryMs = 0;

  constructor(
    private readonly driver: Pick<Driver, 'status' | 'input'>,
    private readonly transport: Pick<Transport, 'request' | 'peers'>,
  ) {}

  /** An election needs a majority that can write. Without one this leader stays, because it still confirms reads and so leases. */
  async handOver(): Promise<void> {
    const { role, membership, followers } = this.driver.status;
    if (role !== 'leader' || performance.now() < this.nextTryMs) return;
    this.nextTryMs = performance.now() + RETRY_MS;
    const asked = this.transport.peers().filter(({ id, isFull, isStalled }) => membership.voters.includes(id) && !isFull && !isStalled);
    const body = new TextEncoder().encode('{}');
    const answers = await Promise.allSettled(asked.map(({ id }) => this.transport.request(id, PROBE_DISK, body, ANSWER_MS)));
    const able = asked.filter((_, at) => answers[at]?.status === 'fulfilled').map(({ id }) => id);
    const matchOf = (id: MemberId): number => followers.get(id)?.match ?? 0;
    const [heir] = able.toSorted((a, b) => matchOf(b) - matchOf(a));
    if (heir !== undefined && hasQuorum(membership.voters, (id) => able.includes(id))) this.driver.input({ kind: 'transfer', to: heir });
  }
}
