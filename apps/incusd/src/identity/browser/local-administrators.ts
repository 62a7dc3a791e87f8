import { Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { forgetLocalAdministrator, type Holder, localAdministrators } from '@incus/db/repositories/access/auth-holders.js';
import type { Store } from '@incus/db/store/store.js';
import { type Standing, standingOf } from '@incus/drivers/host/sockets/socket-users.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';

/** A page sends many requests at once, and asking the host starts programs. */
const FRESH_MS = 1_000;
/** For connections that stay open, and for passkeys that nobody uses. */
const SWEEP_MS = 60_000;
const ANSWER_MS = 2_000;

/** An identity `admin/NAME` lasts as long as that user can open the Unix socket of some member. */
@Injectable()
export class LocalAdministrators {
  private readonly verdicts = new Map<string, { readonly untilMs: number; readonly hasLeft: Promise<boolean> }>();
  private readonly sweeps = new Loop(
    () => Promise.all(this.store.readNow(localAdministrators).map((name) => this.hasLeft(name))),
    (err) => this.log.warn({ err }, 'could not check the administrators who have logins'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.sweeps.every(SWEEP_MS);
  }

  stop(): Promise<void> {
    return this.sweeps.stop();
  }

  standingHere(name: string): Promise<Standing> {
    return standingOf(name, this.settings.paths.socket);
  }

  /** @throws Fault `unauthenticated` */
  async require({ kind, holder }: Holder): Promise<void> {
    if (kind === 'admin' && (await this.hasLeft(holder)))
      throw new Fault('unauthenticated', `User ${quote(holder)} is not in the group of the server's Unix socket, such as incus-admin`);
  }

  private hasLeft(name: string): Promise<boolean> {
    const nowMs = performance.now();
    for (const [other, { untilMs }] of this.verdicts) if (untilMs <= nowMs) this.verdicts.delete(other);
    return this.verdicts.getOrInsertComputed(name, () => ({ untilMs: nowMs + FRESH_MS, hasLeft: this.judge(name) })).hasLeft;
  }

  private async judge(name: string): Promise<boolean> {
    const standings = await this.standingsOf(name);
    if (standings.includes('admitted')) return false;
    // A directory service that is down must not cost anybody a passkey.
    const keepsPasskeys = !standings.includes('excluded');
    await this.store
      .transaction(async (tx) => forgetLocalAdministrator(tx, name, keepsPasskeys))
      .catch((err: unknown) => this.log.warn({ err, user: name }, 'could not end the logins of a former administrator'));
    return true;
  }

  /** A member that gives no answer may be the user's own, and the console is needed most while it is down. */
  private async standingsOf(name: string): Promise<Standing[]> {
    const orAdmitted = (answer: Promise<Standing>): Promise<Standing> => answer.catch(() => 'admitted');
    const [own, others] = [await orAdmitted(this.standingHere(name)), this.peers.others()];
    if (own === 'admitted' || !others.every((node) => this.peers.isReachable(node))) return ['admitted'];
    const answers = others.map((node) => orAdmitted(this.peers.call(node, 'socketUser', { name }, { timeoutMs: ANSWER_MS })));
    return [own, ...(await Promise.all(answers))];
  }
}
