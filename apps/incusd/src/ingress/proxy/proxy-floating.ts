import { hash } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import { listProxies } from '@incus/db/repositories/ingress/proxies.repository.js';
import { readServerConfig, readSettings, serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { overlaps } from '@incus/drivers/haproxy/ingress/listeners.js';
import { StoreOf } from '../../core/store.port.js';
import { FloatingProxy } from '../../protection/floating/floating-proxy.js';
import { accountThumbprint } from '../certificates/served-certificates.js';
import { routePolicyOf } from '../core/route-handling.js';
import { HostTable } from './host-table.js';
import { ProxyReconciler } from './proxy.reconciler.js';

/** Tells the floating addresses whether this member's proxy can serve at one. */
@Injectable()
export class ProxyFloating {
  /** Undefined after a change. */
  private routing: string | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ProxyReconciler) private readonly proxy: ProxyReconciler,
    @Inject(HostTable) table: HostTable,
    @Inject(FloatingProxy) floating: FloatingProxy,
  ) {
    floating.serves = (address) => this.serves(address);
    floating.routing = () => (this.routing ??= store.readNow((view) => routingOf(view, table.digest)));
    proxy.afterPass.push(() => {
      this.routing = undefined;
      floating.onChange();
    });
  }

  private serves(address: string): boolean {
    const port = ingressSettings(serverConfigNow(this.store))?.httpsPort;
    return port !== undefined && this.proxy.listeners.some((one) => one.role === 'https' && overlaps(one, { address, port }));
  }
}

/** What the proxies derive their configuration from. */
function routingOf(view: View, ofHosts: bigint): string {
  const parts = [
    ingressSettings(readServerConfig(view)),
    String(ofHosts),
    listProxies(view).map(({ address, certificate }) => [address, certificate]),
    accountThumbprint(view),
    routePolicyOf(readSettings(view)),
  ];
  return hash('sha256', JSON.stringify(parts));
}
