import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { faultFrom } from '@incus/base/fault.js';
import type { Caller } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { isUnanswered } from '../../core/member/unanswered.js';
import { type ConfigFollower, ServerConfigService } from '../../server/server-config.service.js';
import { consoleSocket } from './console-socket.js';
import { OwnProxy } from './own-proxy.js';
import { noServerHas } from './proxy-checks.js';
import { ProxyReconciler } from './proxy.reconciler.js';

const ASK_MS = 10_000;

const differs = (before: ConfigMap, after: ConfigMap): boolean => !isDeepStrictEqual(ingressSettings(before), ingressSettings(after));

/** Refuses addresses and ports with which an online member could not run its proxy. */
@Injectable()
export class ProxySettings implements ConfigFollower {
  constructor(
    @Inject(ServerConfigService) server: ServerConfigService,
    @Inject(OwnProxy) private readonly own: OwnProxy,
    @Inject(ProxyReconciler) private readonly reconciler: ProxyReconciler,
    @PeersOf private readonly peers: Peers,
  ) {
    server.followers.push(this);
  }

  async check(before: ConfigMap, after: ConfigMap): Promise<void> {
    const settings = ingressSettings(after);
    if (settings === undefined || !differs(before, after)) return;
    await this.own.requireAble(settings);
    for (const answer of await this.askMembers(after))
      if ('error' in answer && !isUnanswered(answer.error)) throw faultFrom(`Member "${answer.node.name}"`, answer.error);
  }

  async followSaved(caller: Caller, before: ConfigMap, after: ConfigMap): Promise<void> {
    // No commit announces a key of this member alone.
    if (!isDeepStrictEqual(consoleSocket(before), consoleSocket(after))) void this.reconciler.follow();
    if (!differs(before, after)) return;
    const failure = await this.reconciler.reconcile();
    if (failure !== '') caller.warn?.(`The change is saved but not in effect yet: ${failure}`);
    const absent = await this.absentEverywhere(after);
    if (absent.length > 0) caller.warn?.(noServerHas(absent));
  }

  /** A member that does not answer may have any address. */
  private async absentEverywhere(config: ConfigMap): Promise<string[]> {
    const settings = ingressSettings(config);
    const absent = settings === undefined ? [] : this.own.absentAddresses(settings);
    const answers = absent.length === 0 ? [] : await this.askMembers(config);
    return absent.filter((address) => answers.every(({ value }) => value?.absent.includes(address)));
  }

  private askMembers(all: ConfigMap) {
    const config = Object.fromEntries(Object.entries(all).filter(([key]) => key.startsWith('ingress.') && !key.startsWith(ROUTES_KEY)));
    return this.peers.callAll('checkProxy', { config }, { timeoutMs: ASK_MS, skipsWitnesses: true });
  }
}
