import { createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { json } from 'node:stream/consumers';
import { createSecureContext, type TLSSocket } from 'node:tls';
import type { DeputyOrders } from '@incus/drivers/instance/lease/deputy-orders.js';
import { contentOf } from '@incus/drivers/instance/lease/lease-file.js';
import type { ReplyOf } from '../../../core/member/internal-calls.js';

const ANSWER_MS = 5_000;

/** The deputy's one call to other members. `MemberClient` would load much of the daemon, and the lease is running out. */
export class LeaseQuestions {
  private readonly agent: Agent;

  constructor(private readonly orders: DeputyOrders) {
    const identity = { cert: contentOf(orders.certificatePath), key: contentOf(orders.keyPath) };
    const secureContext = createSecureContext({ ...identity, ca: [], minVersion: 'TLSv1.3' });
    // The peer is judged by its fingerprint, which a resumed session would not show.
    this.agent = new Agent({ keepAlive: true, secureContext, rejectUnauthorized: false, maxCachedSessions: 0 });
  }

  /** @returns The lease that this member has promised. Null: it has none, or is fenced. */
  async ask(address: string): Promise<number | null> {
    const { method, path, body } = this.orders.request;
    const options = { method, agent: this.agent, headers: { 'content-type': 'application/json' }, signal: AbortSignal.timeout(ANSWER_MS) };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request(`https://${address}${path}`, options, resolve).on('error', reject).end(JSON.stringify(body));
    });
    const shown = (response.socket as TLSSocket).getPeerCertificate().raw;
    if (!this.orders.fingerprints.includes(createHash('sha256').update(shown).digest('hex'))) {
      response.destroy();
      throw new Error('it does not use the cluster certificate');
    }
    const { error, metadata } = (await json(response)) as { readonly error: string; readonly metadata: ReplyOf<'confirmLease'> };
    if (response.statusCode !== 200) throw new Error(error);
    return metadata.lease_ms;
  }
}
