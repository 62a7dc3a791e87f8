import { Inject, Injectable } from '@nestjs/common';
import { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { SyslogListener } from '../events/syslog-listener.js';
import { BgpSpeaker } from '../networks/bgp/bgp-speaker.js';
import { DnsServer } from '../networks/dns/dns-server.js';
import { HttpsListener, type ListenAddresses } from './https-listener.js';
import { BUCKETS_ADDRESS, S3Listener } from '../buckets/s3/s3-listener.js';

/** The sockets that follow the server's configuration: HTTPS, S3, DNS, BGP and syslog. */
@Injectable()
export class ConfiguredListeners {
  constructor(
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Inject(S3Listener) private readonly s3: S3Listener,
    @Inject(DnsServer) private readonly dns: DnsServer,
    @Inject(BgpSpeaker) private readonly bgp: BgpSpeaker,
    @Inject(SyslogListener) private readonly syslog: SyslogListener,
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
}

export function listenAddresses(config: ConfigMap): ListenAddresses {
  const values = new ServerConfigValues(config);
  return {
    api: values.text('core.https_address'),
    cluster: values.text('cluster.https_address'),
    metrics: values.text('core.metrics_address'),
  };
}
