import { Injectable } from '@nestjs/common';
import { invalid, messageOf } from '@incus/base/fault.js';
import { type DocumentCache, type KeptDocument, SimplestreamsClient } from '@incus/client/simplestreams/simplestreams-client.js';
import { WebClient } from '@incus/client/web/web-client.js';
import type { Store } from '@incus/db/store/store.js';
import { configuredProxies, USER_AGENT } from '../../config/outgoing-calls.js';
import { StoreOf } from '../../store.port.js';
import { DirectServer } from './direct-server.js';
import { IncusServer } from './incus-server.js';
import type { RemotePlace, RemoteServer } from './remote-server.js';
import { StreamsServer } from './streams-server.js';
import { requireImageServer } from '../../storage/migration/outgoing-connections.js';
import { parseRegistry } from '@incus/api/images/oci-reference.js';
import { withEnvironment } from '@incus/client/web/proxy.js';
import { Settings } from '../../config/settings.js';
import { type Peers, PeersOf } from '../../member/peers.js';
import { OciServer } from './oci-server.js';

/** Servers of images, reached as the configuration has it. */
@Injectable()
export class RemoteServers {
  private readonly documents = new RecentDocuments();

  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @PeersOf private readonly peers: Peers,
  ) {}

  /** @throws Fault `invalid` for a place that cannot be one, `forbidden` for one that the project may not use. */
  at(project: string, place: RemotePlace): RemoteServer {
    if (place.protocol === 'oci') return this.registry(project, place);
    const web = this.web(project, place.server, place.certificate);
    switch (place.protocol) {
      case '':
      case 'incus':
      case 'lxd':
        return new IncusServer(web, place);
      case 'simplestreams':
        return new StreamsServer(new SimplestreamsClient(web, place.server, this.documents.trusting(place.certificate)));
      case 'direct':
        return new DirectServer(web, place);
      default:
        throw invalid(`Unsupported protocol: ${place.protocol}`);
    }
  }

  private registry(project: string, { server, certificate }: RemotePlace): RemoteServer {
    this.peers.gate.require('ociImages', 'use an OCI registry');
    const registry = parseRegistry(server);
    this.store.readNow((view) => requireImageServer(view, project, `https://${registry.host}`));
    const { https: proxy, ignoreHosts: ignoredHosts } = withEnvironment(configuredProxies(this.store), process.env);
    const { images: scratch, sidecar } = this.settings.paths;
    return new OciServer({ registry, certificate, proxy, ignoredHosts, scratch }, sidecar);
  }

  /** A simplestreams server that a CA vouches for. @throws Fault `forbidden` */
  streams(project: string, url: string): SimplestreamsClient {
    return new SimplestreamsClient(this.web(project, url, ''), url, this.documents.trusting(''));
  }

  /** For requests to `url` on behalf of a project. @throws Fault `forbidden`; `invalid` for an invalid certificate */
  web(project: string, url: string, certificate: string): WebClient {
    this.store.readNow((view) => requireImageServer(view, project, url));
    try {
      return new WebClient({ certificate, proxies: configuredProxies(this.store), userAgent: USER_AGENT });
    } catch (error) {
      throw invalid(messageOf(error));
    }
  }
}

/** Bytes of documents that are kept: a few large servers' worth. */
const KEPT_BYTES_MAX = 64 * 1024 * 1024;

/** The documents that were asked for last. */
class RecentDocuments {
  private readonly kept = new Map<string, KeptDocument>();

  /** What a server with this certificate said. Another one's word, for the same URL, is worth nothing. */
  trusting(certificate: string): DocumentCache {
    return {
      get: (url) => Promise.resolve(this.get(`${url} ${certificate}`)),
      set: (url, document) => Promise.resolve(this.set(`${url} ${certificate}`, document)),
    };
  }

  private get(url: string): KeptDocument | undefined {
    const document = this.kept.get(url);
    if (document !== undefined) {
      this.kept.delete(url);
      this.kept.set(url, document);
    }
    return document;
  }

  private set(url: string, document: KeptDocument): void {
    this.kept.delete(url);
    this.kept.set(url, document);
    let bytes = 0;
    for (const [key, { text }] of [...this.kept].reverse()) {
      bytes += text.length;
      if (bytes > KEPT_BYTES_MAX) this.kept.delete(key);
    }
  }
}
