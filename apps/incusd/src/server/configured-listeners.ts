import { Inject, Injectable } from '@nestjs/common';
import { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { MANAGE_FIREWALLS } from '@incus/api/server/other-firewalls.js';
import type { Caller } from '../core/access/caller.js';
import { FirewallsReconciler } from '../networks/reconcile/firewalls.reconciler.js';
import { SyslogListener } from '../core/events/syslog-listener.js';
import { BgpSpeaker } from '../networks/bgp/bgp-speaker.js';
import { DnsServer } from '../networks/dns/dns-server.js';
import { HttpsListener, type ListenAddresses } from './https-listener.js';
import { BUCKETS_ADDRESS, S3Listener } from '../storage/buckets/s3/s3-listener.js';

/** The sockets that follow the server's configuration: HTTPS, S3, DNS, BGP and syslog. So do the rules in other firewalls. */
@Injectable()
export class ConfiguredListeners {
  constructor(
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Inject(S3Listener) private readonly s3: S3Listener,
    @Inject(DnsServer) private readonly dns: DnsServer,
    @Inject(BgpSpeaker) private readonly bgp: BgpSpeaker,
    @Inject(SyslogListener) private readonly syslog: SyslogListener,
    @Inject(FirewallsReconciler) private readonly firewalls: FirewallsReconciler,
  ) {}

  /** @throws Fault if one of them cannot listen at its new address */
  async follow(undo: Undo, before: ConfigMap, after: ConfigMap): Promise<void> {
    await this.https.listenOn(listenAddresses(after));
    undo.add('restore the previous listener', () => this.https.listenOn(listenAddresses(before)));
    await this.s3.listenOn(after[BUCKETS_ADDRESS] ?? '');
    undo.add('restore the previous S3 listener', () => this.s3.listenOn(before[BUCKETS_ADDRESS] ?? ''));
    await this.dns.listenOn(after['core.dns_address'] ?? '');
    undo.add('restore the previous DNS listener', () => this.dns.listenOn(before['core.dns_address'] ?? ''));
    await this.bgp.configure(after);
    undo.add('restore the previous BGP identity', () => this.bgp.configure(before));
    await this.syslog.listen(isTrue(after['core.syslog_socket']));
    undo.add('restore the previous syslog socket', () => this.syslog.listen(isTrue(before['core.syslog_socket'])));
  }

  /** Call after the commit, which the other members follow by themselves. */
  async followSaved(caller: Caller, before: ConfigMap, after: ConfigMap): Promise<void> {
    if (before[MANAGE_FIREWALLS] === after[MANAGE_FIREWALLS]) return;
    const isDone = await this.firewalls.reconcile();
    for (const text of isDone ? this.firewalls.failures : ["The host's firewall is still being changed"]) caller.warn?.(text);
  }
}

export function listenAddresses(config: ConfigMap): ListenAddresses {
  const values = new ServerConfigValues(config);
  return {
    api: values.text('core.https_address'),
    cluster: values.text('cluster.https_address'),
    metrics: values.text('core.metrics_address'),
  };
}
