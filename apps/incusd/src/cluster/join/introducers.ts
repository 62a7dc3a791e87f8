import { Fault } from '@incus/base/fault.js';
import type { Log } from '../../core/log.js';
import type { ServerCertificate } from '../../core/member/certificate.js';
import type { CallName, ReplyOf, RequestOf } from '../../core/member/internal-calls.js';
import { MemberClient } from '../../core/member/member-client.js';
import { retrying } from '../../core/retries.js';

/** Allows for a change of the log's membership. */
const WITHDRAW_MS = 20_000;
const ASK_AGAIN_MS = 1_000;

interface Question<Name extends CallName> {
  readonly name: Name;
  /** Called again for each member, because the previous one may have acted on its request. */
  readonly request: () => RequestOf<Name>;
  readonly timeoutMs: number;
}

/** The members of a cluster that this server is not in. Any one that answers will do. */
export class Introducers {
  private readonly clients: readonly MemberClient[];

  /**
   * @param addresses `host:port`, in the order in which they are tried.
   * @param certificate The cluster's certificate, PEM.
   * @param identity This server's certificate and key.
   */
  constructor(
    readonly addresses: readonly string[],
    certificate: string,
    identity: ServerCertificate,
  ) {
    this.clients = addresses.map((address) => new MemberClient(address, certificate, identity));
  }

  /**
   * Tries one member after the other until one answers.
   * @param isFinal Whether a refusal holds for all members.
   * @throws Fault The refusal; `unavailable` if no member answers.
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

  /** Whether this server is a member. If not, the cluster cancels its join. @throws Fault `unavailable` if no member answers */
  async hasJoined(member: string): Promise<boolean> {
    return (await this.ask({ name: 'withdraw', request: () => ({ member }), timeoutMs: WITHDRAW_MS })).isMember;
  }

  /** As {@link hasJoined}, but retries until a member answers. */
  hasJoinedAfterAll(member: string, log: Log): Promise<boolean> {
    const pauseAfter = (err: unknown): number => {
      log.warn({ err, addresses: this.addresses }, 'waiting for a cluster member to confirm whether the join completed');
      return ASK_AGAIN_MS;
    };
    return retrying(() => this.hasJoined(member), pauseAfter);
  }

  close(): void {
    for (const client of this.clients) client.close();
  }
}

const hasAnswered = (error: unknown): boolean =>
  !(error instanceof Fault) || (error.kind !== 'unavailable' && error.kind !== 'unknown-outcome');
