import { Fault } from '@incus/base/fault.js';
import type { LogFormerPeer, LogStatus } from '@incus/cluster/ports/replicated-log.js';
import type { GivenUp } from '@incus/db/local/local-store.js';
import type { FormerNode } from '@incus/db/repositories/former-nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Log } from '../../log.js';
import { everyRound } from '../../member/rounds.js';

const EVERY_MS = 500;

/** What somebody is told who was a member once and calls. It is read by whoever wonders about that machine, years later perhaps. */
export const farewellTo = ({ member, fingerprint, name, reason, leftAt }: FormerNode): LogFormerPeer => ({
  id: member,
  fingerprint,
  // A majority removed it: going on alone later does not make it a member again.
  sinceMs: reason === 'removed' ? Number.MAX_SAFE_INTEGER : Date.parse(leftAt),
  farewell:
    reason === 'removed'
      ? `cluster member "${name}" was removed from the cluster at ${leftAt}`
      : `cluster member "${name}" was dropped at ${leftAt}, when another member was recovered as the only one`,
});

/** As the database has it. */
export const formerNodeOf = ({ member, name, fingerprint, givenUpAt }: GivenUp): FormerNode => ({
  member,
  name,
  fingerprint,
  reason: 'given-up',
  leftAt: givenUpAt,
});

/** Why this server can do nothing any more. Undefined: it can. */
export function dismissal({ role, farewell }: LogStatus): Fault | undefined {
  if (role !== 'stopped') return undefined;
  const why = farewell ?? 'it was removed from the cluster';
  return new Fault(
    'precondition',
    `This server is no longer a cluster member: ${why}. To use it as a standalone server or to join again, stop the daemon, run "incusd cluster leave" and start the daemon`,
  );
}

/** A member that was asked to leave is a server of its own before that. */
const LOOKS_BEFORE_TOLD = 10;

/** Writes into the daemon's log that it was removed, once each time: somebody has to do something about it. */
export class DismissalWatch {
  private endRounds = (): void => undefined;
  private told = '';
  private looks = 0;

  constructor(
    private readonly store: Store,
    private readonly log: Log,
  ) {}

  start(): void {
    this.endRounds = everyRound(
      () => this.store.log,
      EVERY_MS,
      () => this.look(),
    );
  }

  stop(): void {
    this.endRounds();
  }

  private look(): void {
    const text = dismissal(this.store.log.status())?.message ?? '';
    this.looks = text === '' ? 0 : this.looks + 1;
    if (text !== '' && this.looks < LOOKS_BEFORE_TOLD) return;
    if (text !== '' && text !== this.told) this.log.error(text);
    this.told = text;
  }
}
