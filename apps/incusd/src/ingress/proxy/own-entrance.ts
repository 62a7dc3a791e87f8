import { Inject, Injectable } from '@nestjs/common';
import { ingressSettings, isEveryAddress } from '@incus/api/ingress/settings.js';
import { listProxies } from '@incus/db/repositories/ingress/proxies.repository.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { LoggedRequest } from '@incus/drivers/haproxy/ingress/request-log.js';
import {
  type Entrance,
  loopbackFor,
  type TrialResult,
  trialToken,
  type TriedRoute,
  tryRoute,
} from '@incus/drivers/haproxy/ingress/route-trial.js';
import { absentAddresses } from '@incus/drivers/host/network/host-addresses.js';
import { contains, parseCidr, parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { HostTable } from './host-table.js';
import { OwnProxy } from './own-proxy.js';
import { ProxyReconciler } from './proxy.reconciler.js';

const CATCH_UP_MS = 1_000;

function isAmong(address: string, subnets: readonly string[]): boolean {
  const parsed = parseIp(address);
  const has = (network: ReturnType<typeof parseCidr>): boolean =>
    network !== undefined && parsed !== undefined && contains(network, parsed);
  return subnets.some((subnet) => subnet === address || has(parseCidr(subnet)));
}

/** This member's proxy as its visitors meet it. */
@Injectable()
export class OwnEntrance {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(OwnProxy) private readonly own: OwnProxy,
    @Inject(ProxyReconciler) private readonly proxy: ProxyReconciler,
    @Inject(HostTable) private readonly table: HostTable,
  ) {}

  /** False on fake drivers. */
  get isReal(): boolean {
    return this.own.driver !== undefined;
  }

  /** Lets the proxy follow the database first, so that a new route is not taken for a broken one. */
  async tryRoutes(routes: readonly TriedRoute[]): Promise<TrialResult[]> {
    await this.store.caughtUp(CATCH_UP_MS);
    await this.proxy.follow();
    const entrance = this.entrance();
    if (entrance === undefined) return routes.map(() => ({ outcome: 'untried', status: 0 }));
    const tokenOf = (route: TriedRoute): string => trialToken(this.own.trialSecret, this.table.idOf(route) ?? '');
    return Promise.all(routes.map((route) => tryRoute({ ...entrance, token: tokenOf(route) }, route)));
  }

  async requestsOf(id: string, limit: number): Promise<LoggedRequest[]> {
    return (await this.own.driver?.requestsOf(id, limit)) ?? [];
  }

  private entrance(): Omit<Entrance, 'token'> | undefined {
    const secure = this.proxy.listeners.filter(({ role }) => role === 'https');
    const absent = absentAddresses(secure.map(({ address }) => address));
    const listener = secure.find(({ address }) => !absent.includes(address));
    if (listener === undefined) return undefined;
    const source = loopbackFor(listener.address);
    const { proxyProtocol = false, trustedProxies = [] } = ingressSettings(serverConfigNow(this.store)) ?? {};
    const isOfMember = this.store.readNow(listProxies).some(({ nodeId, address }) => nodeId !== this.thisMember.id && address === source);
    return {
      address: isEveryAddress(listener.address) ? source : listener.address,
      port: listener.port,
      needsProxyLine: proxyProtocol && isAmong(source, trustedProxies) && !isOfMember,
    };
  }
}
