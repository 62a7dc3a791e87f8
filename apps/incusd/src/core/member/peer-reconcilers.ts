import { Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { may } from '../access/authorizer.js';
import type { Caller } from '../access/caller.js';
import type { AppliedObject, ApplyFailure } from './apply-failures.js';
import { NoAnswerInTime } from './member-client.js';
import { type Peers, PeersOf } from './peers.js';
import { type MemberOutcome, rolloutReport } from './rollout-report.js';
import { type ThisMember, ThisMemberOf } from './this-member.js';
import { isUnanswered } from './unanswered.js';

/** Objects of which each member has a part on its own host. */
export type Reconcilable = 'storage-pool' | 'network' | 'network-acl' | 'certificate';

/** Creating a pool may format a disk. */
const MAKE_MS = 120_000;

const optionsFor = (kind: Reconcilable) => ({ timeoutMs: MAKE_MS, skipsWitnesses: kind !== 'certificate' });

/** A committed change that the members have to apply to their hosts. */
export interface Rollout {
  readonly kind: Reconcilable;
  /** The revision of the database before the change. */
  readonly baseRevision: number;
  /** Resolves to the failures of this member. Undefined: it applied the change before the commit. */
  readonly here?: Promise<readonly ApplyFailure[]>;
  /** The object is gone and nothing uses it, so a leftover on a host is a warning and no error. */
  readonly isRemoval?: boolean;
}

/**
 * Runs the reconcilers of the other members now and waits for them. They would also run by themselves; waiting lets the caller
 * rely on the change and report failures.
 */
@Injectable()
export class PeerReconcilers {
  constructor(
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /**
   * @param options.isEverybody Count members that do not answer as failures.
   * @throws Fault `internal` with the error of each member that failed.
   */
  async make(kind: Reconcilable, id: number, { isEverybody } = { isEverybody: false }): Promise<void> {
    const answers = await this.peers.callAll('converge', { kind, id }, optionsFor(kind));
    const failed = answers.flatMap((answer) =>
      'error' in answer && (isEverybody || !isAway(answer.error)) ? [`Member ${answer.node.name}: ${messageOf(answer.error)}`] : [],
    );
    if (failed.length > 0) throw new Fault('internal', failed.join('; '));
  }

  /**
   * Waits until every online member has applied a change, and warns the client of offline members and older failures.
   * @throws Fault `internal` when the change is not in effect on an online member
   */
  async confirm(caller: Caller, rollout: Rollout): Promise<void> {
    const errors = await this.failuresOf(caller, rollout);
    if (errors.length > 0) throw savedButNotApplied(errors);
  }

  /** As {@link confirm}, for a caller that takes the change back. @returns One line for each failure. */
  async failuresOf(caller: Caller | undefined, { kind, baseRevision, here, isRemoval = false }: Rollout): Promise<readonly string[]> {
    const member = this.thisMember.isClustered ? this.thisMember.name : '';
    const [failures = [], others] = await Promise.all([here, this.askOthers(kind)]);
    const isVisible = (object: AppliedObject): boolean => caller !== undefined && may(caller, 'can_view', object);
    const { errors, warnings } = rolloutReport([{ member, kind: 'answered', failures }, ...others], baseRevision, isVisible);
    for (const warning of isRemoval ? [...errors, ...warnings] : warnings) caller?.warn?.(warning.replace(/^./, (c) => c.toUpperCase()));
    return isRemoval ? [] : errors;
  }

  private async askOthers(kind: Reconcilable): Promise<MemberOutcome[]> {
    const answers = await this.peers.callAll('converge', { kind, id: 0 }, optionsFor(kind));
    const concerned = this.peers.others().filter((node) => !optionsFor(kind).skipsWitnesses || !isWitness(node));
    return concerned.map((node): MemberOutcome => {
      const member = node.name;
      const answer = answers.find((one) => one.node.id === node.id);
      if (answer === undefined) return { member, kind: 'offline' };
      if (!('error' in answer)) return { member, kind: 'answered', failures: answer.value };
      // A member that took the whole time and still sends heartbeats is online, and has not applied the change.
      const isStuck = isTimeout(answer.error) && this.peers.isReachable(node);
      return isAway(answer.error) && !isStuck ? { member, kind: 'offline' } : { member, kind: 'refused', reason: messageOf(answer.error) };
    });
  }
}

export const savedButNotApplied = (errors: readonly string[]): Fault =>
  new Fault('internal', `The change is saved but not in effect yet, and is retried until it is: ${errors.join('; ')}`);

/** The member did not answer at all. Errors that a member answered have no `cause`. */
const isAway = (error: unknown): boolean => isUnanswered(error) && error.cause !== undefined;

const isTimeout = (error: unknown): boolean => error instanceof Fault && error.cause instanceof NoAnswerInTime;
