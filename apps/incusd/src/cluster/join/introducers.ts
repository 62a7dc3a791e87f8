import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import type { Log } from '../../log.js';
import type { ServerCertificate } from '../../member/certificate.js';
import type { CallName, ReplyOf, RequestOf } from '../../member/internal-calls.js';
import { MemberClient } from '../../member/member-client.js';

/** The log's membership may have to be changed for it. */
const WITHDRAW_MS = 20_000;
const ASK_AGAIN_MS = 1_000;

interface Question<Name extends CallName> {
  readonly name: Name;
  /** Made anew for each member: the one before may have begun something. */
  readonly request: () => RequestOf<Name>;
  readonly timeoutMs: number;
}

/** Members of a cluster that this server is not in: whoever of them answers will do. */
export class Introducers {
  private readonly clients: readonly MemberClient[];

  /**
   * @param addresses `host:port`, the one to be asked first at the beginning.
   * @param certificate What they show, PEM.
   * @param identity What this server shows them.
   */
  constructor(
    readonly addresses: readonly string[],
    certificate: string,
    identity: ServerCertificate,
  ) {
    this.clients = addresses.map((address) => new MemberClient(address, certificate, identity));
  }

  /**
   * Asks one after the other until one answers.
   * @param isFinal Whether a refusal speaks for all of them.
   * @throws Fault As of the one that refused; `unavailable` when none answers.
   */
  async ask<Name extends CallName>(
    { name, request, timeoutMs }: Question<Name>,
    isFinal: (error: unknown) => boolean = hasAnswered,
  ): Promise<ReplyOf<Name>> {
    let last: unknown;
    for (const client of this.clients) {
      try {
        return await client.call(name, request(), { timeoutMs });
      } catch (error) {
        if (isFinal(error)) throw error;
        last = error;
      }
    }
    throw last;
  }

  /** Whether this server is a member. Unless it is, it never will be. @throws Fault `unavailable` when nobody answers */
  async hasJoined(member: string): Promise<boolean> {
    return (await this.ask({ name: 'withdraw', request: () => ({ member }), timeoutMs: WITHDRAW_MS })).isMember;
  }

  /** As {@link hasJoined}, after the last step: nothing can be done before somebody answers. */
  async hasJoinedAfterAll(member: string, log: Log): Promise<boolean> {
    for (;;) {
      try {
        return await this.hasJoined(member);
      } catch (error) {
        log.warn({ err: error, addresses: this.addresses }, 'waiting for a cluster member to confirm whether the join completed');
        await pause(ASK_AGAIN_MS);
      }
    }
  }

  close(): void {
    for (const client of this.clients) client.close();
  }
}

const hasAnswered = (error: unknown): boolean =>
  !(error instanceof Fault) || (error.kind !== 'unavailable' && error.kind !== 'unknown-outcome');
