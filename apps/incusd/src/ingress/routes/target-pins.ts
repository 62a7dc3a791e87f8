import { Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { joinHostPort } from '@incus/base/host-port.js';
import { hasOutsideTls, isPassthrough, optionKey, routeName, withPort } from '@incus/api/ingress/route-config.js';
import type { RouteCheck } from '@incus/api/ingress/route.js';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import { type RouteClaim, serverRouteClaims } from '@incus/db/repositories/ingress/routes.repository.js';
import { patchServerConfig, serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { trustAtFirstUse } from '@incus/drivers/haproxy/ingress/target-trust.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { incus } from '../../protection/status/mending-actions.js';
import { trustOf } from '../core/route-handling.js';

const RETRY_MS = 5_000;

const isVerified = (claim: RouteClaim): boolean => hasOutsideTls(claim) && !isPassthrough(claim);
const unpinnedIn = (view: View): RouteClaim[] => serverRouteClaims(view).filter((claim) => isVerified(claim) && !claim.options.backend_ca);
const targetOf = ({ options: { to = '' }, port }: RouteClaim): string => joinHostPort(to, port);
const keyOf = (claim: RouteClaim): string => `${routeName(claim)} ${targetOf(claim)}`;

/** Gives `backend_ca` to each route of the server that needs it. Every member tries, because not all may reach the target. */
@Injectable()
export class TargetPins {
  private readonly runs = new Loop(
    () => this.pinAll(),
    (err) => {
      this.log.warn({ err }, 'could not pin the target of a route; retrying');
      this.runs.after(RETRY_MS);
    },
  );
  /** Why the last attempt of this member has failed. */
  private problems = new Map<string, string | undefined>();
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const run = (): void => void this.runs.now();
    this.unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => table === 'config') && run()), { onGap: run });
    run();
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    await this.runs.stop();
  }

  /** Undefined unless the route gets no requests for lack of a pin. */
  checkOf(claim: RouteClaim): RouteCheck | undefined {
    if (!isVerified(claim) || trustOf(claim) !== undefined || !this.peers.gate.has('pinnedTargets')) return undefined;
    const problem = claim.options.backend_ca ? 'The option backend_ca has no usable certificate' : this.problems.get(keyOf(claim));
    if (problem === undefined) return { status: 'pending', message: `The certificate of ${targetOf(claim)} has not been pinned yet` };
    const command = `${incus('route add', [withPort(routeName(claim), claim.port)], claim)} --backend-ca="$(cat CA.pem)" --backend-name=NAME`;
    return {
      status: 'failed',
      message: `Cannot verify the target ${targetOf(claim)}: ${problem}`,
      x_actions: [
        { label: 'Start the target, or renew its certificate. The server tries again by itself' },
        { label: 'Or give its CA and a name of its certificate', command },
      ],
    };
  }

  private async pinAll(): Promise<void> {
    const due = ingressSettings(serverConfigNow(this.store)) === undefined ? [] : this.store.readNow(unpinnedIn);
    const attempts = this.peers.gate.has('pinnedTargets') ? due : [];
    this.problems = new Map(await Promise.all(attempts.map(async (claim) => [keyOf(claim), await this.pin(claim)] as const)));
    if (due.length > 0) this.runs.after(RETRY_MS);
  }

  /** @returns Why it cannot. */
  private async pin(claim: RouteClaim): Promise<string | undefined> {
    const name = routeName(claim);
    const trust = await trustAtFirstUse({ address: claim.options.to ?? '', port: claim.port }, claim.host).catch(messageOf);
    if (typeof trust === 'string') return trust;
    await this.store.transaction(async (tx) => {
      if (unpinnedIn(tx).some((one) => keyOf(one) === keyOf(claim)))
        patchServerConfig(tx, { [optionKey(name, 'backend_ca')]: trust.ca, [optionKey(name, 'backend_name')]: trust.name });
    });
    this.log.info({ route: name, target: targetOf(claim) }, 'pinned the certificate of a target');
    return undefined;
  }
}
